package main

import (
	"context"
	"fmt"
)

// lists is a herd of clients that send the same list at once.
type lists struct {
	connections, each, keys int
	pace                    pace
}

func (l lists) label() string {
	return fmt.Sprintf("lists(%dx%dx%dKB%s)", l.connections, l.each, l.keys*listed.size/1000, l.pace.suffix())
}

func (l lists) details() string {
	return fmt.Sprintf("%d connections each send %d concurrent lists of %d keys; reading: %s", l.connections, l.each, l.keys, l.pace)
}

func (l lists) schedule(g *group) {
	for range l.connections {
		client := g.client(l.pace, l.each*l.keys*listed.size)
		for range l.each {
			g.addReader(l.pace, func(ctx context.Context) error { return list(ctx, client, listed, l.keys) })
		}
	}
}
