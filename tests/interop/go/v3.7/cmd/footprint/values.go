package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	valueBytesMax = 1_000_000
	// A put takes about as much time as this many bytes. Workloads are sized by weight, which is bytes plus this for each put,
	// so that all seeds take a similar time.
	putWeight = 700
	noiseSize = 32 * mib
)

// noise is what values are cut from. It does not compress.
var noise = sync.OnceValue(func() []byte {
	bytes := make([]byte, noiseSize+valueBytesMax)
	_, _ = rand.NewChaCha8([32]byte{}).Read(bytes)
	return bytes
})

// A sizeClass is a log-uniform distribution of value sizes.
type sizeClass struct {
	low, high float64
	// Its part of the workload's weight, relative to the other classes.
	share float64
}

// puts is the number of puts that make up its share.
func (c sizeClass) puts() float64 {
	return c.share / (putWeight + (c.high-c.low)/math.Log(c.high/c.low))
}

// A valueMix is the distribution of a seed's value sizes.
type valueMix struct {
	name    string
	classes []sizeClass
}

// drawValueMix cycles through the kinds of mix, so that any five consecutive seeds have them all.
func drawValueMix(seed uint64, rng *rand.Rand) valueMix {
	classes := []sizeClass{{low: 10, high: 500}, {low: 500, high: 5000}, {low: 5000, high: 100_000}, {low: 100_000, high: valueBytesMax}}
	for i := range classes {
		classes[i].share = float64(rng.IntN(3))
	}
	const dominant = 50
	switch seed % 5 {
	case 0:
		classes[0].share = dominant
		return valueMix{"tiny", classes}
	case 1:
		classes[1].share = dominant
		return valueMix{"medium", classes}
	case 2:
		// How many values fit into a page decides which pages a compaction can merge.
		low := 500 * math.Pow(9, rng.Float64())
		classes[1] = sizeClass{low, 1.1 * low, dominant}
		return valueMix{"uniform", classes}
	case 3:
		classes[3].share = dominant
		return valueMix{"huge", classes}
	default:
		for i := range classes {
			classes[i].share++
		}
		return valueMix{"mixed", classes}
	}
}

func (m valueMix) totals() (share, puts float64) {
	for _, class := range m.classes {
		share, puts = share+class.share, puts+class.puts()
	}
	return share, puts
}

// putsFor is the number of puts that have this weight on average.
func (m valueMix) putsFor(weight int) int {
	share, puts := m.totals()
	return int(math.Ceil(float64(weight) * puts / share))
}

func (m valueMix) value(rng *rand.Rand) []byte {
	_, puts := m.totals()
	left, chosen := rng.Float64()*puts, m.classes[0]
	for _, class := range m.classes {
		if left >= 0 {
			chosen = class
		}
		left -= class.puts()
	}
	size := int(chosen.low * math.Pow(chosen.high/chosen.low, rng.Float64()))
	return noise()[rng.IntN(noiseSize):][:size]
}

func (m valueMix) String() string {
	share, _ := m.totals()
	var parts []string
	for _, class := range m.classes {
		parts = append(parts, fmt.Sprintf("%.0f%% of %.0f to %.0f bytes", 100*class.share/share, class.low, class.high))
	}
	return strings.Join(parts, ", ")
}
