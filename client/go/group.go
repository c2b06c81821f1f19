package coord

import (
	"context"
	"hash/crc32"
	"sort"
	"strconv"
	"strings"
)

// A Group shows a group's workers and the owners of its shards. It is a View of the group's mirror
// keys, so its reads never wait, and may lag.
type Group struct {
	view         *View
	name, prefix string
}

// A Worker is a caller of Join, as others see it.
type Worker struct {
	Session LeaseID
	Value   string
	Shards  []int // ascending
}

// An Owner is the worker that holds a shard, even if the shard is wanted back.
type Owner struct {
	Value string
	Shard int
	Token uint64
}

// ShardOf returns the shard of a key, the same in every client. There must be at least one shard.
func ShardOf(key string, shards int) int {
	return int(crc32.ChecksumIEEE([]byte(key)) % uint32(shards))
}

// Group follows a group, which need not exist yet. It waits and lasts like View.
func (c *Client) Group(ctx context.Context, name string) (*Group, error) {
	if name == "" || strings.Contains(name, "/@") {
		return nil, newError(ErrInvalidArgument, `a group's name must not be empty or contain "/@"`)
	}
	prefix := "_coord/group/" + name + "/@"
	view, err := c.View(ctx, prefix)
	if err != nil {
		return nil, err
	}
	return &Group{view, name, prefix}, nil
}

// OwnerOf returns the owner of the key's shard, or ErrLockNotFound.
func (g *Group) OwnerOf(key string) (owner Owner, err error) {
	err = g.view.read(func() *Error {
		count := g.shardCount()
		if count == 0 {
			return newError(ErrLockNotFound, "the group %q has no workers, or no shards", g.name)
		}
		shard := ShardOf(key, count)
		worker, token := g.holder(shard)
		if worker == nil {
			return newError(ErrLockNotFound, "shard %d of the group %q has no owner", shard, g.name)
		}
		owner = Owner{string(worker.Value), shard, token}
		return nil
	})
	return owner, err
}

// Workers returns the workers at one revision, in the order of their sessions.
func (g *Group) Workers() (all []Worker, err error) {
	err = g.view.read(func() *Error {
		shards := map[*item][]int{}
		for shard, count := 0, g.shardCount(); shard < count; shard++ {
			worker, _ := g.holder(shard)
			shards[worker] = append(shards[worker], shard)
		}
		for key, each := range g.view.items {
			if kind, id, _ := strings.Cut(key[len(g.prefix):], "/"); kind == "worker" {
				session, _ := strconv.ParseUint(id, 10, 64)
				all = append(all, Worker{LeaseID(session), string(each.Value), shards[each]})
			}
		}
		return nil
	})
	sort.Slice(all, func(i, j int) bool { return all[i].Session < all[j].Session })
	return all, err
}

// Next returns the workers at first, and then after each change of them, their shards or Current.
func (g *Group) Next(ctx context.Context) ([]Worker, error) {
	if _, err := g.view.Next(ctx); err != nil {
		return nil, err
	}
	return g.Workers()
}

// Current is that of the View.
func (g *Group) Current() bool { return g.view.Current() }

// Close ends the observation.
func (g *Group) Close() { g.view.Close() }

// The rest of this file needs the view's mutex.

func (g *Group) shardCount() (count int) {
	if shards := g.view.items[g.prefix+"shards"]; shards != nil {
		count, _ = strconv.Atoi(string(shards.Value))
	}
	return count
}

// holder returns the key of the shard's worker, or nil. In a large change, that key is deleted
// before those of its shards.
func (g *Group) holder(shard int) (worker *item, token uint64) {
	owner := g.view.items[g.prefix+"owner/"+strconv.Itoa(shard)]
	if owner == nil {
		return nil, 0
	}
	return g.view.items[g.prefix+"worker/"+string(owner.Value)], owner.CreateRevision
}
