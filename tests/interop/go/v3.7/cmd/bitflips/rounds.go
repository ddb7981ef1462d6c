package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"

	"oxetcd.test/launcher"
)

// stop ends m at a random moment, by SIGKILL or SIGTERM.
func (c *cluster) stop(m *member) {
	time.Sleep(time.Duration(c.rng.IntN(50)) * time.Millisecond)
	m.stop(c.rng.IntN(2) == 0)
}

// flip flips one bit within the given bytes, and returns the function that flips it back.
func (c *cluster) flip(path string, start, length int64) (undo func()) {
	offset, bit := start+c.rng.Int64N(length), c.rng.IntN(8)
	c.lastAction = fmt.Sprintf("bit %d at offset %d of %s", bit, offset, path)
	undo = func() {
		file, b := must(os.OpenFile(path, os.O_RDWR, 0)), []byte{0}
		defer file.Close()
		must(file.ReadAt(b, offset))
		b[0] ^= 1 << bit
		must(file.WriteAt(b, offset))
	}
	undo()
	return undo
}

// livePages asks Go's bbolt for the pages of the tree.
func livePages(path string) (pages []int64, pageSize int64) {
	db := must(bolt.Open(path, 0, &bolt.Options{ReadOnly: true, PreLoadFreelist: true, Timeout: timeout}))
	defer db.Close()
	tx := must(db.Begin(false))
	defer tx.Rollback()
	pageSize = int64(db.Info().PageSize)
	for id := int64(2); id < tx.Size()/pageSize; id++ {
		if page := must(tx.Page(int(id))); page.Type == "leaf" || page.Type == "branch" {
			pages = append(pages, id)
			for range page.OverflowCount {
				id++
				pages = append(pages, id)
			}
		}
	}
	return pages, pageSize
}

func (c *cluster) heal(m *member) string {
	m.isCorrupt = true
	m.start()
	c.mustServe(m)
	if alarm.MatchString(m.log()) {
		return "detected and repaired"
	}
	return "harmless"
}

func (m *member) awaitLog(text string) {
	for began := time.Now(); !strings.Contains(m.log(), text); time.Sleep(10 * time.Millisecond) {
		require(time.Since(began) < timeout, "%s: no %q", m.logPath(), text)
	}
}

func flipDatabase(c *cluster, m *member) string {
	c.stop(m)
	path := m.newest("snap/db")
	pages, size := livePages(path)
	c.flip(path, pages[c.rng.IntN(len(pages))]*size, size)
	isSound, output := m.verify()
	require(!isSound && strings.Contains(output, path), "etcdutl verify missed it: %s", output)
	outcome := c.heal(m)
	// A received snapshot that was not yet installed replaces the file unread.
	require(outcome != "harmless" || strings.Contains(m.log(), "from snapshot"), "%s: not detected", m.logPath())
	return outcome
}

func flipMeta(c *cluster, m *member) string {
	c.stop(m)
	path := m.newest("snap/db")
	_, size := livePages(path)
	c.flip(path, c.rng.Int64N(2)*size, 96)
	return c.heal(m)
}

func flipChecksums(c *cluster, m *member) string {
	c.stop(m)
	path := m.newest("db.checksums")
	c.flip(path, 0, must(os.Stat(path)).Size())
	m.start()
	c.mustServe(m)
	return "no alarm"
}

func flipSnap(c *cluster, m *member) string {
	c.stop(m)
	path := m.newest("snap/*.snap")
	if size := must(os.Stat(path)).Size(); size > 0 {
		c.flip(path, 0, size)
	}
	c.heal(m)
	m.awaitLog("saved snapshot")
	c.stop(m)
	isSound, output := m.verify()
	require(isSound, "not repaired: %s", output)
	m.start()
	c.mustServe(m)
	return "replaced"
}

// flipWAL favours the last records, and the length and type that no CRC covers. No peer hides a sole member's loss.
func flipWAL(c *cluster, m *member) string {
	c.stop(m)
	path := m.newest("wal/*.wal")
	bounds := frameBounds(path)
	if c.rng.IntN(3) > 0 {
		bounds = bounds[len(bounds)-4:]
	}
	frame := c.rng.IntN(len(bounds) - 1)
	undo := c.flip(path, bounds[frame], []int64{10, bounds[frame+1] - bounds[frame]}[c.rng.IntN(2)])
	isSound, output := m.verify()
	m.start()
	err := c.awaitServing(m)
	serves := err == nil
	require(serves || errors.Is(err, launcher.ErrExited), "%v", err)
	require(serves == isSound, "%s: the member and etcdutl verify disagree: %s", m.logPath(), output)
	if serves {
		return "harmless"
	}
	require(m.process.State().ExitCode() == 1 && strings.Contains(m.log(), path), "%s: the file is not named", m.logPath())
	undo()
	m.start()
	c.mustServe(m)
	return "detected, does not start"
}

func frameBounds(path string) []int64 {
	file, word := must(os.Open(path)), make([]byte, 8)
	defer file.Close()
	for bounds := []int64{0}; ; {
		end := bounds[len(bounds)-1]
		must(file.ReadAt(word, end))
		length := int64(binary.LittleEndian.Uint32(word))
		if length == 0 {
			return bounds
		}
		bounds = append(bounds, end+8+(length+7)&^7)
	}
}

// alternate kills m and lets another program have the directory. Its next stop checks for a false alarm.
func alternate(c *cluster, m *member) string {
	// Long enough for a scrub pass.
	time.Sleep(time.Duration(100+c.rng.IntN(50)) * time.Millisecond)
	m.stop(true)
	tool := func(name, program string, args ...string) {
		c.lastAction = "kill, then " + name
		output, err := exec.Command(program, args...).CombinedOutput()
		require(err == nil, "%v: %s", err, output)
	}
	switch c.rng.IntN(10) {
	case 0, 1, 2, 3:
		c.lastAction = "kill, then Go etcd"
		m.spawn(*goEtcd)
		c.mustServe(m)
		c.stop(m)
	case 4:
		tool("Go's defrag", *goEtcdutl, "defrag", "--data-dir", m.dir)
	case 5:
		tool("Go's hashkv", *goEtcdutl, "hashkv", m.newest("snap/db"))
	case 6:
		tool("oxetcd's defrag", filepath.Join(*bin, "etcdutl"), "defrag", "--data-dir", m.dir)
	case 7:
		c.lastAction = "kill, and again during boot"
		m.start()
		time.Sleep(time.Duration(c.rng.IntN(40)) * time.Millisecond)
		m.stop(true)
	default:
		c.lastAction = "kill"
	}
	isSound, output := m.verify()
	require(isSound, "false alarm of etcdutl verify: %s", output)
	m.start()
	c.mustServe(m)
	return c.lastAction
}
