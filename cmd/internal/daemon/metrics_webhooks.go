package daemon

// webhookMetrics are the metrics about the delivery of events.
func webhookMetrics(all *metrics) {
	all.add("webhook_posts_total", counter, "Events that this member has posted to webhooks, by outcome.", []string{"outcome"},
		func(m *member) []sample {
			return list(value("taken", m.webhooks.Taken.Load()), value("failed", m.webhooks.Failed.Load()))
		})
	all.add("webhooks_failing", gauge, "Webhooks that do not take their events, or are disabled.", nil, func(m *member) []sample {
		return one(float64(len(m.webhooks.ListProblems())))
	})
}
