package admin

import (
	"context"
	"time"
)

// Settings manages the cluster-wide settings, which are in the log.
type Settings interface {
	Settings(ctx context.Context) ([]Setting, error)
	// SetSetting changes one setting; an empty value restores its default.
	SetSetting(ctx context.Context, key, value string) (*Setting, error)
}

// Setting is one setting of the cluster.
type Setting struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Default  string `json:"default"`
	Explicit bool   `json:"explicit"` // set by an operator, not a default
	Help     string `json:"help"`
}

// maxSettings is the size limit in bytes of a change of several settings.
const maxSettings = 256 << 10

// SettingsEditor is implemented by a [Source] that can change several settings together.
type SettingsEditor interface {
	// ChangeSettings changes all of them or none, and returns the differences.
	ChangeSettings(ctx context.Context, set []SettingValue) ([]SettingChange, error)
	// SettingsHistory returns the last changes, the oldest first.
	SettingsHistory(ctx context.Context) ([]SettingChange, error)
}

// SettingValue is the new value of a setting. An empty value restores the default.
type SettingValue struct {
	Key   string `json:"key"`
	Value string `json:"value" limit:"65536,lines"`
}

// SettingChange is the change of one setting. An empty value means the default.
type SettingChange struct {
	Time time.Time `json:"time,omitzero"`
	Key  string    `json:"key"`
	Old  string    `json:"old"`
	New  string    `json:"new"`
	By   string    `json:"by"` // the member that received the change, and the operator if there was one
}

type settingValues struct {
	Settings []SettingValue `json:"settings" limit:"2400"`
}

type settingText struct {
	Key   string `path:"key"`
	Value string `body:"the value as text; empty restores the default" limit:"4096,lines"`
}

var (
	settings   = plain("GET /v1/settings", "list settings", "The cluster's settings", Settings.Settings).in("settings")
	setSetting = declare("PUT /v1/settings/{key}", "set {key}", "Change one setting",
		func(s Settings, ctx context.Context, q *settingText) (*Setting, error) {
			return s.SetSetting(ctx, q.Key, q.Value)
		})
	changeSettings = declare("PATCH /v1/settings", "change settings", "Change several settings, or none of them",
		func(s SettingsEditor, ctx context.Context, q *settingValues) ([]SettingChange, error) {
			return s.ChangeSettings(ctx, q.Settings)
		}).in("changes").limit(maxSettings)
	settingsHistory = plain("GET /v1/settings/history", "history of settings", "The last hundred changes, the oldest first", SettingsEditor.SettingsHistory).in("changes")
)

func (c *Client) Settings(ctx context.Context) ([]Setting, error) {
	return settings.do(ctx, c, &none{})
}

func (c *Client) SetSetting(ctx context.Context, key, value string) (*Setting, error) {
	return setSetting.do(ctx, c, &settingText{key, value})
}

func (c *Client) ChangeSettings(ctx context.Context, set []SettingValue) ([]SettingChange, error) {
	return changeSettings.do(ctx, c, &settingValues{set})
}

func (c *Client) SettingsHistory(ctx context.Context) ([]SettingChange, error) {
	return settingsHistory.do(ctx, c, &none{})
}
