package main

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// puts is a set of writes, each as key=value. No plan compacts, so a database has every put of its history.
type puts map[string]bool

// lacking lists those of `wanted` that are not in the set.
func (p puts) lacking(wanted puts) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(put string) bool { return p[put] })
}

// surpasses tells whether the set has all of `other`, and more.
func (p puts) surpasses(other puts) bool {
	return len(p) > len(other) && len(p.lacking(other)) == 0
}

// held returns the acknowledged puts in the database that the member uses. It omits those that are only in its WAL.
func (r *run) held(m *member) puts {
	return r.acknowledgedIn(filepath.Join(m.volume, "member/snap/db"))
}

// kept returns the acknowledged puts in all databases on the members' volumes, and in the snapshots that doctor had saved.
func (r *run) kept() puts {
	all, roots := puts{}, []string{r.desk()}
	for _, m := range r.members {
		roots = append(roots, m.volume)
	}
	for _, root := range roots {
		_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && strings.HasSuffix(path, "db") {
				maps.Copy(all, r.acknowledgedIn(path))
			}
			return nil
		})
	}
	return all
}

// acknowledgedIn reads a copy, because a server may have the file locked.
func (r *run) acknowledgedIn(path string) puts {
	content, found := stableContent(path), puts{}
	scratch := filepath.Join(r.data, "inventory")
	r.abort(os.WriteFile(scratch, content, 0o600))
	db, err := bolt.Open(scratch, 0o600, &bolt.Options{ReadOnly: true})
	if err != nil {
		return found // It is missing, or is being created.
	}
	defer db.Close()
	r.abort(db.View(func(tx *bolt.Tx) error {
		bucket := tx.Bucket([]byte("key"))
		if bucket == nil {
			return nil
		}
		return bucket.ForEach(func(_, record []byte) error {
			var kv mvccpb.KeyValue
			err := proto.Unmarshal(record, &kv)
			if put := string(kv.Key) + "=" + string(kv.Value); r.acknowledged[put] {
				found[put] = true
			}
			return err
		})
	}))
	return found
}

// stableContent reads a file until no commit has come between.
func stableContent(path string) (content []byte) {
	for {
		again, _ := os.ReadFile(path)
		if bytes.Equal(again, content) {
			return content
		}
		content = again
	}
}
