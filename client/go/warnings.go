package quorate

import "log/slog"

// AsLogs returns the same client, for which a topic's name means only its partition 0. Its tables don't search other
// partitions, and its calls don't warn about them. Closing one client closes both.
func (c *Client) AsLogs() *Client {
	variant := *c
	variant.asLogs = true
	return &variant
}

// A client gives each warning once.
type warning struct{ log, message string }

// Warns if an answer shows that its log is partition 0 of several.
func (c *Client) warnOfPartitions(log string, partitions uint32, instead string) {
	if partitions > 1 && !c.asLogs {
		c.warn(log, "this call covers only partition 0 of the topic",
			"partitions", partitions, "use", instead+", or Client.AsLogs if you mean that partition")
	}
}

func (c *Client) warnOfCompacted(log string, areSkipped bool, instead string) {
	if areSkipped {
		c.warn(log, "this call leaves out the compacted records of the topic", "use", instead)
	}
}

func (c *core) warn(log, message string, details ...any) {
	if _, repeated := c.warned.LoadOrStore(warning{log, message}, nil); !repeated {
		slog.Warn("quorate: "+message, append([]any{"log", log}, details...)...)
	}
}
