package main

import (
	"errors"
	"path/filepath"

	"google.golang.org/protobuf/proto"
)

// pair is both servers, running.
type pair struct{ ours, theirs *member }

func (c comparison) startPair() (*pair, error) {
	ours, err := startMember(c.ours, filepath.Join(c.directory, "ours"), c.script.serverFlags())
	if err != nil {
		return nil, err
	}
	theirs, err := startMember(c.theirs, filepath.Join(c.directory, "theirs"), c.script.serverFlags())
	if err != nil {
		ours.kill()
		return nil, err
	}
	p := &pair{ours, theirs}
	if err := errors.Join(ours.settle(), theirs.settle()); err != nil {
		p.kill()
		return nil, err
	}
	return p, nil
}

func (p *pair) kill() error {
	return errors.Join(p.ours.kill(), p.theirs.kill())
}

// exchange is a call with both answers.
type exchange struct {
	call         call
	ours, theirs *answer
}

// ask makes a call to both servers at the same time.
func (p *pair) ask(call call) exchange {
	request, err := proto.Marshal(call.request)
	if err != nil {
		panic(err) // a script made what cannot be encoded
	}
	theirs := make(chan *answer, 1)
	go func() { theirs <- p.theirs.ask(call.method, request) }()
	ours := p.ours.ask(call.method, request)
	return exchange{call, ours, <-theirs}
}
