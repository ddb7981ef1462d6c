package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

// A mix is everything that a seed decides.
type mix struct {
	seed  uint64
	limit int
	// Source addresses of each ingredient. With 0, all clients and the bystander share one.
	addresses   int
	bulk        bulk
	ingredients []ingredient
}

// An ingredient is a group of clients with one behaviour.
type ingredient interface {
	label() string
	details() string
	schedule(*group)
}

// Each kind sizes its ingredient so that Go etcd needs very roughly `share` bytes for it. The divisors are Go's bytes of
// memory per byte of payload; the upper bounds keep a mix to a few seconds of CPU time.
var kinds = []func(rng *rand.Rand, share int) ingredient{
	func(rng *rand.Rand, share int) ingredient {
		clients := pick(rng, 100, 300, 600, 1000)
		return lists{connections: clients, each: 1, keys: listLength(min(share, 300*mib) / clients), pace: fast}
	},
	func(rng *rand.Rand, share int) ingredient {
		requests := pick(rng, 30, 100, 300, 1000)
		return lists{connections: 1, each: requests, keys: listLength(share / 2 / requests), pace: fast}
	},
	func(rng *rand.Rand, share int) ingredient {
		clients, each := pick(rng, 10, 30, 100), pick(rng, 1, 1, 4)
		keys := listLength(share / 2 / clients / each)
		return lists{connections: clients, each: each, keys: keys, pace: pick(rng, slow, slow, paused, never)}
	},
	func(rng *rand.Rand, _ int) ingredient {
		// Each watcher costs clientv3 much CPU time, so the largest sizes are rare.
		connections, thousands := pick(rng, 10, 50, 200), pick(rng, 10, 10, 10, 10, 10, 20, 20, 20, 40, 80)
		return manyWatchers{connections: connections, each: thousands * 1000 / connections}
	},
	func(rng *rand.Rand, share int) ingredient {
		clients := pick(rng, 10, 40, 150)
		return history{watchers: clients, events: listLength(share / 2 / clients), pace: pick(rng, fast, slow, paused, never)}
	},
	func(rng *rand.Rand, share int) ingredient {
		size, watchers := pick(rng, 100*kib, 500*kib, 1400*kib), pick(rng, 1, 2, 4)
		puts := max(share/(6+watchers)/size, 2)
		return largeValues{name: "puts", puts: puts, size: size, connections: pick(rng, 1, puts), watchers: watchers,
			pace: pick(rng, fast, fast, slow, paused)}
	},
	func(rng *rand.Rand, share int) ingredient {
		size, puts := pick(rng, 200*kib, 1000*kib), pick(rng, 1, 1, 3)
		return largeValues{name: "fan-out", puts: puts, size: size, connections: 1, watchers: clamp(share*2/3/size/puts, 10, 500),
			pace: pick(rng, fast, slow, paused, never)}
	},
	func(rng *rand.Rand, share int) ingredient {
		// Few sizes, because each is a data set.
		keys := 25_000
		for keys < 200_000 && 2*keys*kib <= share {
			keys *= 2
		}
		return massDelete{bulk: bulk{keys: keys, leased: rng.IntN(3) == 0}, prevKV: rng.IntN(2) == 0, watched: rng.IntN(2) == 0,
			pace: pick(rng, fast, fast, slow, paused)}
	},
	func(rng *rand.Rand, share int) ingredient {
		clients := pick(rng, 10, 50, 200)
		return gateway{clients: clients, keys: listLength(min(share/5, 40*mib) / clients), pace: pick(rng, fast, fast, slow, paused)}
	},
}

func draw(seed uint64) mix {
	rng := rand.New(rand.NewPCG(seed, 0x6d69786573))
	m := mix{seed: seed, limit: pick(rng, 256*mib, 512*mib), addresses: pick(rng, 0, 0, 1, 4, 200)}
	// From well within the limit to beyond it.
	demand := float64(m.limit) * (0.3 + 0.95*rng.Float64())
	chosen := rng.Perm(len(kinds))[:2+rng.IntN(3)]
	weights, sum := make([]float64, len(chosen)), 0.0
	for i := range weights {
		weights[i] = pick(rng, 1.0, 2.0, 4.0)
		sum += weights[i]
	}
	for i, kind := range chosen {
		drawn := kinds[kind](rng, int(demand*weights[i]/sum))
		if deletion, ok := drawn.(massDelete); ok {
			m.bulk = deletion.bulk
		}
		m.ingredients = append(m.ingredients, drawn)
	}
	return m
}

func (m mix) String() string {
	text := fmt.Sprintf("seed %d, %d MiB, %s:", m.seed, m.limit/mib, either(m.addresses == 0, "one address", "several addresses"))
	for _, i := range m.ingredients {
		text += " " + i.label()
	}
	return text
}

func (m mix) details() string {
	lines := []string{m.String(), fmt.Sprintf("data: %d keys of %d bytes to list, %d of %d bytes to delete",
		listKeys, listed.size, m.bulk.keys, deleted.size)}
	if m.addresses > 0 {
		lines = append(lines, fmt.Sprintf("source addresses: up to %d per ingredient, and one for the bystander", m.addresses))
	}
	for _, i := range m.ingredients {
		lines = append(lines, i.label()+": "+i.details())
	}
	return strings.Join(append(lines, fmt.Sprintf("bystander: a new watcher, a put and a list every %v", bystanderPause)), "\n  ")
}

// listLength is the number of listed keys that hold about so many bytes.
func listLength(bytes int) int {
	return clamp(bytes/listed.size, 10, listKeys)
}

func pick[T any](rng *rand.Rand, choices ...T) T {
	return choices[rng.IntN(len(choices))]
}

func clamp(n, low, high int) int {
	return min(max(n, low), high)
}

func either[T any](condition bool, yes, no T) T {
	if condition {
		return yes
	}
	return no
}
