package wait

import "time"

// processStart has a reading of the monotonic clock.
var processStart = time.Now()

// Millis returns a time in ms that ignores corrections of the machine's clock. Use it for timeouts and rate limits that are kept in an
// integer. It is not a date: it keeps the error that the clock had when the process started.
func Millis() int64 { return processStart.Add(time.Since(processStart)).UnixMilli() }
