package quorate_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"quorate"
)

func TestAGroupIsLeftOutOnlyIfNoNodeReachesIt(t *testing.T) {
	for cutOff, wanted := range map[[3]bool]string{
		{true, true, false}: "[a b c d l] []",
		{true, true, true}:  "[a c d l] [2]",
	} {
		withCluster(t, func(t *testing.T, cluster *fakeCluster) {
			cluster.remoteLog = "b"
			cluster.cutOff = cutOff
			for _, name := range []string{"a", "b", "c", "d"} {
				cluster.state.create(name)
			}
			listed, err := cluster.client().AvailableLogs(t.Context(), "", quorate.Consistency{})
			check(t, err)
			var names []string
			for _, log := range listed.Logs {
				names = append(names, log.Name)
			}
			if got := fmt.Sprint(names, listed.MissingGroups); got != wanted {
				t.Errorf("got %s instead of %s", got, wanted)
			}
		})
	}
}

func TestNodesThatAreDownDoNotHideTheRefusalOfAToken(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.token = "another"
		cluster.outdatedRules = true
		cluster.down = [3]bool{false, true, true}
		client := cluster.client()
		// The calls end at different nodes.
		for extra := range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(5+extra)*time.Second)
			_, _, err := client.DescribeLog(ctx, "l", quorate.Consistency{})
			cancel()
			if err == nil || !strings.Contains(err.Error(), "the token is not known") {
				t.Error(err)
			}
		}
	})
}
