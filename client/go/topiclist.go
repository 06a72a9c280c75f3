package quorate

import (
	"context"
	"slices"
	"strings"

	pb "quorate/internal/quoratev1"
)

// The logs that Quorate keeps for its own use begin with one of these.
var internalPrefixes = []string{"_kafka/", "_quorate/", lockPrefix}

// TopicList is the result of [Client.Topics].
type TopicList struct {
	// Topics are sorted by name, and include plain logs.
	Topics []TopicInfo
	// Strays are the logs that belong to none of them, such as those of a topic that is being deleted or has lost its
	// partition 0.
	Strays []LogInfo

	// Rules out unkeyed literals, so that fields can be added.
	_ struct{}
}

// Topics lists the topics whose names start with prefix, and which the caller may read. It leaves out locks and
// Quorate's own logs, and fails if a group is down.
func (c *Client) Topics(ctx context.Context, prefix string) (TopicList, error) {
	logs, err := c.allLogs(ctx, prefix, Consistency{Level: Linearizable})
	if err != nil {
		return TopicList{}, err
	}
	logs = slices.DeleteFunc(logs, func(log *pb.LogInfo) bool { return hasAnyPrefix(log.Name, internalPrefixes) })
	strays := map[string]*pb.LogInfo{}
	for _, log := range logs {
		strays[log.Name] = log
	}
	var list TopicList
	for _, first := range logs {
		found, err := topicOf(first)
		if _, index := partitionOf(first); err != nil || index > 0 {
			continue
		}
		info := TopicInfo{Name: first.Name}
		for index := range found.partitions {
			log := strays[found.logName(index)]
			if log == nil || !found.owns(log) {
				// This tells a lost partition from one that is being created.
				info.Partitions = append(info.Partitions, c.describePartition(ctx, found, index))
				continue
			}
			delete(strays, log.Name)
			info.Partitions = append(info.Partitions, PartitionInfo{LogInfo: logFromWire(log)})
		}
		list.Topics = append(list.Topics, info)
	}
	for _, log := range logs {
		if strays[log.Name] != nil {
			list.Strays = append(list.Strays, logFromWire(log))
		}
	}
	return list, nil
}

func (c *Client) allLogs(ctx context.Context, prefix string, consistency Consistency) ([]*pb.LogInfo, *Error) {
	var logs []*pb.LogInfo
	request := &pb.ListLogsRequest{Prefix: prefix, Consistency: consistency.toWire()}
	for {
		answer, _, err := c.listPage(ctx, consistency, request)
		if err != nil {
			return nil, err
		}
		logs = append(logs, answer.Logs...)
		if request.PageToken = answer.NextPage; request.PageToken == "" {
			return logs, nil
		}
	}
}

func hasAnyPrefix(name string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
