package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/proto"
)

const (
	maintenanceSnapshot method = "etcdserverpb.Maintenance.Snapshot"
	// agreeTimeout is how long members may differ: each compacts at its own pace, and one may be restarting.
	agreeTimeout     = 20 * time.Second
	differencesShown = 6
)

// replicatedBuckets must be equal to the byte on all members.
var replicatedBuckets = []string{"key", "lease", "alarm", "auth", "authUsers", "authRoles", "cluster"}

type record struct{ bucket, key string }

// revisionOf makes a linearizable read, so the member has applied every earlier request afterwards.
func (c *mixedCluster) revisionOf(index int) (int64, error) {
	var response pb.RangeResponse
	err := c.get(index, call{kvRange, &pb.RangeRequest{Key: []byte("any")}}, &response)
	return response.GetHeader().GetRevision(), err
}

// stateOf reads a member's replicated state from a snapshot of its backend.
func (c *mixedCluster) stateOf(index int) (map[record]string, error) {
	revision, err := c.revisionOf(index)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(c.directory, "snapshot.db")
	if err := c.saveSnapshot(index, path); err != nil {
		return nil, err
	}
	defer os.Remove(path)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	state := map[record]string{{"header", "revision"}: fmt.Sprint(revision)}
	return state, db.View(func(tx *bbolt.Tx) error {
		compacted := tx.Bucket([]byte("meta")).Get([]byte("finishedCompactRev"))
		for _, bucket := range replicatedBuckets {
			cursor := tx.Bucket([]byte(bucket)).Cursor()
			for key, value := cursor.First(); key != nil; key, value = cursor.Next() {
				if bucket == "key" && index == oxetcd && c.compactsLastTombstones() && oldTombstones.applies(isTombstoneAt(key, compacted)) {
					continue
				}
				if passwordSalts.applies(bucket == "authUsers" && c.minor == 4) {
					value = passwordHash.ReplaceAllFunc(value, passwordOf)
				}
				state[record{bucket, string(key)}] = string(value)
			}
		}
		return nil
	})
}

// compactsLastTombstones tells whether the Go release removes the tombstones at the compaction revision, which 3.4.34 and
// 3.5.16 fixed. Reads and hashes do not show them.
func (c *mixedCluster) compactsLastTombstones() bool {
	return c.minor == 4 && c.patch < 34 || c.minor == 5 && c.patch < 16
}

// isTombstoneAt tells whether key, of the key bucket, is a tombstone with the main revision of the encoded revision.
func isTombstoneAt(key, revision []byte) bool {
	const mainLength = 8
	return len(revision) > mainLength && len(key) == len(revision)+1 && bytes.HasPrefix(key, revision[:mainLength])
}

var (
	passwordHash = regexp.MustCompile(`\$2a\$\d\d\$[./A-Za-z0-9]{53}`)
	// passwords caches passwordOf, because bcrypt is slow.
	passwords = map[string][]byte{}
)

// passwordOf returns the password of the script that hash stands for, or else hash. At cluster version 3.4 each member
// hashes a password with its own salt.
func passwordOf(hash []byte) []byte {
	if known, ok := passwords[string(hash)]; ok {
		return known
	}
	for _, candidate := range []string{password, ""} {
		if bcrypt.CompareHashAndPassword(hash, []byte(candidate)) == nil {
			passwords[string(hash)] = fmt.Appendf(nil, "<hash of %q>", candidate)
			return passwords[string(hash)]
		}
	}
	return hash
}

func (c *mixedCluster) saveSnapshot(index int, path string) error {
	messages, err := c.mustAsk(index, call{maintenanceSnapshot, &pb.SnapshotRequest{}})
	if err != nil {
		return err
	}
	var file []byte
	for _, message := range messages {
		var chunk pb.SnapshotResponse
		if err := proto.Unmarshal(message, &chunk); err != nil {
			return err
		}
		file = append(file, chunk.Blob...)
	}
	return os.WriteFile(path, file, 0o600)
}

// agreesWith checks that oxetcd has the same state as each of these Go members.
func (c *mixedCluster) agreesWith(others ...int) error {
	return retry(agreeTimeout, func() error {
		ours, err := c.stateOf(oxetcd)
		if err != nil {
			return err
		}
		var report []string
		for _, index := range others {
			theirs, err := c.stateOf(index)
			if err != nil {
				return err
			}
			report = append(report, onlyIn(ours, theirs, fmt.Sprintf("oxetcd, not m%d", index))...)
			report = append(report, onlyIn(theirs, ours, fmt.Sprintf("m%d, not oxetcd", index))...)
		}
		if len(report) > 0 {
			return fmt.Errorf("the members have diverged\n%s", strings.Join(report, "\n"))
		}
		return nil
	})
}

// onlyIn describes the first records of state that other lacks or has with another value.
func onlyIn(state, other map[record]string, label string) []string {
	var lines []string
	for at, value := range state {
		if found, ok := other[at]; !ok || found != value {
			lines = append(lines, fmt.Sprintf("%s: %s %.100q = %.400q", label, at.bucket, at.key, value))
		}
	}
	slices.Sort(lines)
	return lines[:min(len(lines), differencesShown)]
}
