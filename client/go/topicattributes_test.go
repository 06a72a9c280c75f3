package quorate

import (
	"testing"
	"time"

	pb "quorate/internal/quoratev1"
)

func TestTopicRemembersItsLastGrowthsForADay(t *testing.T) {
	now := time.UnixMilli(86_400_005)
	for stored, expected := range map[string]string{
		"":                "9@86400005",
		"8@6,x,4@4":       "9@86400005,8@6",
		"8@9,7@8,6@7,5@6": "9@86400005,8@9,7@8,6@7",
	} {
		attributes := &pb.Attributes{Entries: []*pb.Attribute{{Name: attributeGrownFrom, Value: stored}}}
		if found := (topic{&pb.LogInfo{Attributes: attributes}, 9}).growths(now); found != expected {
			t.Errorf("%q becomes %q", stored, found)
		}
	}
}
