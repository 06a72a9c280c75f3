package quorate

import "log/slog"

// A client gives each warning once.
type warning struct{ log, message string }

// Warns a worker whose log is partition 0 of several.
func (c *Client) warnOfPartitions(log string, partitions uint32) {
	if partitions > 1 && !c.asLogs {
		c.warn(log, "this call covers only partition 0 of the topic",
			"partitions", partitions, "use", "Client.ConsumeTopic, or Client.AsLogs if you mean that partition")
	}
}

func (c *Client) warnOfCompacted(log string, areSkipped bool) {
	if areSkipped {
		c.warn(log, "this call leaves out the compacted records of the topic", "use", "Client.ConsumeTopic")
	}
}

func (c *core) warn(log, message string, details ...any) {
	if _, repeated := c.warned.LoadOrStore(warning{log, message}, nil); !repeated {
		slog.Warn("quorate: "+message, append([]any{"log", log}, details...)...)
	}
}
