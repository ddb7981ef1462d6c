package launcher

import (
	"context"
	"time"
)

// Poll repeats attempt until it succeeds or ctx ends, and returns its last result. It does not interrupt attempt.
func Poll(ctx context.Context, interval time.Duration, attempt func() error) error {
	for {
		if err := attempt(); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(interval)
	}
}

// PollFor is [Poll] with a timeout.
func PollFor(timeout, interval time.Duration, attempt func() error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return Poll(ctx, interval, attempt)
}
