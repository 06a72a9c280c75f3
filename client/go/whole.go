package quorate

import pb "quorate/internal/quoratev1"

// AsLogs returns the same client, for which a topic's name means only the log of its partition 0. Without it, a call
// covers all partitions, or is refused ([Error.Partitioned]). [Client.Fence] covers all partitions in either case.
// Closing one client closes both.
func (c *Client) AsLogs() *Client {
	variant := *c
	variant.asLogs = true
	return &variant
}

// Refuses an answer about partition 0 of several, unless the program means only that log. The header may be nil.
func (c *Client) checkWhole(log string, header *pb.ReadHeader, instead string) *Error {
	if header.GetPartitions() <= 1 || c.asLogs {
		return nil
	}
	err := newError(ErrInvalid, "%q is a topic with %d partitions, and this call can't cover them all. Use %s, or "+
		"Client.AsLogs if you mean partition 0", log, header.Partitions, instead)
	err.Partitioned = true
	return err
}

// The conditions of an append. The log refuses records that may belong in another partition.
func (c *Client) conditions(options AppendOptions) *pb.AppendConditions {
	conditions := options.toWire()
	conditions.MeansTopic = !c.asLogs
	return conditions
}
