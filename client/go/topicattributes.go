package quorate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "quorate/internal/quoratev1"
)

const (
	// A topic remembers so many growths for so long, so that a repeated append over HTTP finds its first partitions.
	rememberedGrowths = 4
	growthMemory      = 24 * time.Hour
	// The partitions from 1 to this have a copy of the settings, from which a lost partition 0 is recreated.
	lastWithSettings = 4
)

// The value of attributeGrownFrom if the topic grows at this time.
func (t topic) growths(now time.Time) string {
	growths := []string{fmt.Sprintf("%d@%d", t.partitions, now.UnixMilli())}
	for growth := range strings.SplitSeq(attribute(t.first, attributeGrownFrom), ",") {
		_, text, _ := strings.Cut(growth, "@")
		ms, err := strconv.ParseInt(text, 10, 64)
		if err == nil && now.Sub(time.UnixMilli(ms)) < growthMemory && len(growths) < rememberedGrowths {
			growths = append(growths, growth)
		}
	}
	return strings.Join(growths, ",")
}

// The attributes of a new partition after the first.
func (t topic) partitionAttributes(index int) *pb.Attributes {
	var entries []*pb.Attribute
	for _, entry := range t.first.Attributes.GetEntries() {
		if entry.Name == attributeCompacts {
			entries = append(entries, &pb.Attribute{Name: attributeSaved + ".compacts", Value: entry.Value})
		} else if setting, isSetting := strings.CutPrefix(entry.Name, attributeSettingPrefix); isSetting {
			entries = append(entries, &pb.Attribute{Name: attributeSaved + "." + setting, Value: entry.Value})
		}
	}
	mark := &pb.Attribute{Name: attributePartitionOf, Value: t.id()}
	if index > lastWithSettings || len(entries) == 0 {
		return &pb.Attributes{Entries: []*pb.Attribute{mark}}
	}
	version := &pb.Attribute{Name: attributeSaved, Value: strconv.FormatUint(t.first.Attributes.Version, 10)}
	return &pb.Attributes{Entries: append(entries, mark, version)}
}

// Sets attributes, or removes those with an empty value. The result is nil if another caller has changed or deleted the
// log since it was described.
func (c *Client) changeAttributes(ctx context.Context, log *pb.LogInfo, changes map[string]string) (*pb.LogInfo, *Error) {
	entries := slices.DeleteFunc(slices.Clone(log.Attributes.GetEntries()), func(entry *pb.Attribute) bool {
		_, isChanged := changes[entry.Name]
		return isChanged
	})
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		if changes[name] != "" {
			entries = append(entries, &pb.Attribute{Name: name, Value: changes[name]})
		}
	}
	request := &pb.SetAttributesRequest{
		Name: log.Name, Attributes: &pb.Attributes{Entries: entries},
		Incarnation: &log.Incarnation, ExpectedVersion: new(log.Attributes.GetVersion()),
	}
	answer, _, err := perform(ctx, c, writeCall(log.Name, true), unary(c, true,
		func(ctx context.Context, stub pb.LogServiceClient) (*pb.SetAttributesResponse, error) {
			return stub.SetAttributes(ctx, request)
		}))
	if err != nil && (err.Kind == ErrConflict || isLogGone(err)) {
		return nil, nil
	}
	return answer.GetLog(), err
}
