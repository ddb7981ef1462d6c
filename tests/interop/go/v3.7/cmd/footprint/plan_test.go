package main

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

func TestASeedAlwaysHasTheSamePlan(t *testing.T) {
	for seed := range uint64(5) {
		if !reflect.DeepEqual(draw(seed, 1), draw(seed, 1)) {
			t.Errorf("seed %d", seed)
		}
	}
}

func TestTheScaleChangesOnlyTheAmountOfData(t *testing.T) {
	shape := func(p plan) (steps []string) {
		for _, s := range p.steps {
			switch s.(type) {
			case writes, readAll:
				steps = append(steps, fmt.Sprintf("%T", s))
			default:
				steps = append(steps, s.String())
			}
		}
		return steps
	}
	for seed := range uint64(5) {
		small, large := draw(seed, 1), draw(seed, 4)
		if !slices.Equal(shape(small), shape(large)) || large.dataBytes < 2*small.dataBytes {
			t.Errorf("%s\n%s", small.details(), large.details())
		}
	}
}

func TestRequestsAreValidAndNoTwoClientsShareAKey(t *testing.T) {
	for seed := range uint64(15) {
		p := draw(seed, 1)
		for _, s := range p.steps {
			if w, ok := s.(writes); ok {
				checkWrites(t, p, w)
			}
		}
	}
}

func checkWrites(t *testing.T, p plan, w writes) {
	const requestBytesMax = 3 * mib / 2
	owners := map[string]int{}
	for client, requests := range w.clients {
		for _, r := range requests {
			keys := map[string]bool{}
			for _, o := range r {
				if owner, exists := owners[o.key]; exists && owner != client {
					t.Fatalf("seed %d, %v: two clients write %s", p.seed, w, o.key)
				}
				owners[o.key], keys[o.key] = client, true
			}
			if len(keys) < len(r) || len(r) > txnOperationsMax || r.cost() > min(p.requestCost, requestBytesMax) {
				t.Fatalf("seed %d, %v: %d operations on %d keys cost %d", p.seed, w, len(r), len(keys), r.cost())
			}
		}
	}
}
