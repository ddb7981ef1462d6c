package main

import (
	"sync/atomic"
	"time"

	"oxetcd.interop/v3.7/internal/fsyncdelay"
)

// A disk decides how long each fsync and fdatasync on a host takes. The calls then succeed without running: no plan cuts the
// power, and the runs must not slow each other down through the real disk.
type disk struct {
	latency atomic.Int64
}

func (d *disk) setLatency(latency time.Duration) {
	d.latency.Store(int64(latency))
}

// attach applies to the calling thread and to the processes that it starts.
func (d *disk) attach() error {
	listener, err := fsyncdelay.Install()
	if err != nil {
		return err
	}
	go func() {
		latency := func() time.Duration { return time.Duration(d.latency.Load()) }
		if err := fsyncdelay.Serve(listener, latency, fsyncdelay.Skip); err != nil {
			panic(err)
		}
	}()
	return nil
}
