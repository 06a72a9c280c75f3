package quorate_test

import (
	"context"
	"errors"
	"time"

	"quorate"
)

func (t tableTest) expectEvents(follower *quorate.Follower, expected ...string) {
	t.Helper()
	for _, wanted := range expected {
		event, err := follower.Next(t.ctx)
		check(t, err)
		switch event.Kind {
		case quorate.EventSynced:
			t.equal("synced", wanted)
		case quorate.EventRescan:
			t.equal("rescan", wanted)
		default:
			t.equal(event.Kind == quorate.EventDeleted, event.Row.Deleted)
			t.equal(shown(event.Row), wanted)
		}
	}
}

func (t tableTest) trim(appended quorate.Appended) {
	t.Helper()
	_, err := t.client.TrimLog(t.ctx, t.name, appended.NextOffset, quorate.ChangeOptions{})
	check(t, err)
}

func checkFollower(t tableTest) {
	first := t.write("a1=same", "a2=old", "a3=gone", "b=other")
	follower, err := t.table.Follow(t.ctx, quorate.FollowOptions{Prefix: "a"})
	check(t, err)
	defer follower.Close()
	t.expectEvents(follower, "a1=same@0", "a2=old@1", "a3=gone@2", "synced")
	t.equal(follower.Bookmark(), first.Bookmark())

	// The follower opens its tail only when it is asked for the next event.
	t.trim(t.write("a2=new", "a3", "a4=brief", "a4", "a5=added"))
	t.expectEvents(follower, "rescan", "a2=new@4", "a5=added@8", "-a3@0", "synced")

	impatient, cancel := context.WithTimeout(t.ctx, 20*time.Millisecond)
	defer cancel()
	_, err = follower.Next(impatient)
	t.equal(errors.Is(err, context.DeadlineExceeded), true)
	last := t.write("b=more", "a1", "a6=tailed")
	t.expectEvents(follower, "-a1@10", "a6=tailed@11")
	t.equal(follower.Bookmark(), last.Bookmark())

	late, err := t.table.Follow(t.ctx, quorate.FollowOptions{Prefix: "z"})
	check(t, err)
	defer late.Close()
	t.expectEvents(late, "synced")
	check(t, t.client.DeleteLog(t.ctx, t.name, quorate.ChangeOptions{}))
	// One has an open tail, and the other has yet to open it.
	for _, follower := range []*quorate.Follower{follower, late} {
		_, err = follower.Next(t.ctx)
		t.refused(err, quorate.ErrLogNotFound)
	}
}

func checkFollowerReconnects(t tableTest) {
	var network network
	follower, err := t.through(&network).Follow(t.ctx, quorate.FollowOptions{})
	check(t, err)
	defer follower.Close()
	t.expectEvents(follower, "synced")
	t.write("a=1")
	t.expectEvents(follower, "a=1@0")
	network.cut(false)
	t.write("a=2", "a=3")
	t.expectEvents(follower, "a=2@1", "a=3@2")
	network.cut(false)
	t.trim(t.write("a=4", "a=5"))
	t.expectEvents(follower, "rescan", "a=5@4", "synced")
}

// Waits until the cache answers from its memory. Every answer until then must be right, too.
func (t tableTest) expectLocal(cache *quorate.Cache, consistency quorate.Consistency, expected string) {
	t.Helper()
	t.until(func() bool {
		found, err := cache.GetMany(t.ctx, []string{"a1", "a2"}, consistency)
		check(t, err)
		t.equal(shown(found.Rows...), expected)
		return found.Local
	})
}

func checkCache(t tableTest) {
	t.write("a1=1", "b=2")
	cache, err := t.table.Cached(t.ctx, quorate.CacheOptions{Prefix: "a", ProofInterval: 10 * time.Millisecond})
	check(t, err)
	defer cache.Close()
	found, err := cache.Get(t.ctx, "a1", quorate.Consistency{Level: quorate.Bounded, MaxStaleness: time.Hour})
	check(t, err)
	t.equal(found.Local && found.Header.Age != nil, true)
	// The caller owns what it gets.
	found.Row.Value[0] = 'x'
	t.expectLocal(cache, eventual, "a1=1@0")

	appended := t.write("a1", "a2=3")
	written := time.Now()
	t.expectLocal(cache, quorate.Consistency{Level: quorate.Eventual, Bookmark: appended.Bookmark()}, "a2=3@3")
	t.until(func() bool {
		limit := time.Since(written)
		age, known := cache.Age()
		return known && age < limit
	})
	for _, unproven := range []quorate.Consistency{
		{}, linearizable, {Level: quorate.Eventual, AtLeast: []quorate.Position{appended.Position}},
	} {
		found, err = cache.Get(t.ctx, "a2", unproven)
		check(t, err)
		t.equal(!found.Local && found.Row != nil, true)
	}
	found, err = cache.Get(t.ctx, "b", quorate.Consistency{Level: quorate.Eventual, Bookmark: appended.Bookmark()})
	check(t, err)
	t.equal(!found.Local && found.Row != nil, true)

	check(t, t.client.DeleteLog(t.ctx, t.name, quorate.ChangeOptions{}))
	t.until(func() bool { return cache.Err() != nil })
	t.refused(cache.Err(), quorate.ErrLogNotFound)
}

func checkCacheExpiry(t tableTest) {
	var network network
	cache, err := t.through(&network).Cached(t.ctx, quorate.CacheOptions{})
	check(t, err)
	defer cache.Close()
	_, err = t.table.PutWithTTL(t.ctx, "a1", []byte("v"), 2*time.Second)
	check(t, err)
	appended := t.write("a2=kept")
	t.until(func() bool {
		found, err := cache.Get(t.ctx, "a2", quorate.Consistency{Level: quorate.Eventual, Bookmark: appended.Bookmark()})
		return err == nil && found.Local
	})
	// The deletion doesn't reach the cache.
	network.cut(true)
	t.until(func() bool {
		ctx, cancel := context.WithTimeout(t.ctx, 50*time.Millisecond)
		defer cancel()
		found, _ := cache.Get(ctx, "a1", eventual)
		return found.Row == nil
	})
	found, err := cache.Get(t.ctx, "a2", eventual)
	check(t, err)
	t.equal(found.Local && found.Row != nil, true)
}

func checkCacheOutage(t tableTest) {
	var network network
	t.write("a1=old")
	cache, err := t.through(&network).Cached(t.ctx, quorate.CacheOptions{})
	check(t, err)
	defer cache.Close()
	network.cut(true)
	appended := t.write("a1", "a2=new")
	written := time.Now()
	t.trim(appended)

	t.expectLocal(cache, eventual, "a1=old@0")
	current := quorate.Consistency{Level: quorate.Eventual, Bookmark: appended.Bookmark()}
	for _, unmet := range []quorate.Consistency{current, {Level: quorate.Bounded, MaxStaleness: time.Since(written)}} {
		impatient, cancel := context.WithTimeout(t.ctx, 50*time.Millisecond)
		found, err := cache.Get(impatient, "a1", unmet)
		cancel()
		if err == nil {
			t.Fatalf("%+v was answered without a proof: %+v", unmet, found)
		}
	}
	network.cut(false)
	t.expectLocal(cache, current, "a2=new@2")
}
