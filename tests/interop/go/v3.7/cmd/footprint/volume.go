package main

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// Two mounts at once can pick the same loop device.
var loopDevices sync.Mutex

// A volume is an ext4 file system on a loop device. Its page cache is reclaimable, whereas a tmpfs would count as the member's memory.
type volume struct {
	path string
	// The bytes available when it was empty.
	size int
}

// newVolume mounts a volume with `size` bytes available, rounded up to a block.
func newVolume(path string, size int) (*volume, error) {
	if err := os.Mkdir(path, 0o755); err != nil {
		return nil, err
	}
	// ext4 keeps a part for itself.
	if err := mountImage(path, size+size/16+32*mib); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	v := &volume{path: path}
	if err := v.shrink(size); err != nil {
		return nil, errors.Join(err, v.remove())
	}
	return v, nil
}

// mountImage unlinks the image, so that it disappears with the mount.
func mountImage(path string, size int) error {
	image, err := os.Create(path + ".img")
	if err != nil {
		return err
	}
	defer os.Remove(image.Name())
	if err := errors.Join(image.Truncate(int64(size)), image.Close()); err != nil {
		return err
	}
	if err := runTool("mkfs.ext4", "-q", "-F", "-m0", "-b4096", "-N1024", "-O^has_journal,^resize_inode", image.Name()); err != nil {
		return err
	}
	loopDevices.Lock()
	defer loopDevices.Unlock()
	// No run loses power, so fsync need not wait for the host's disk.
	return runTool("mount", "-o", "loop,nobarrier,noinit_itable", image.Name(), path)
}

// shrink allocates all but `size` bytes to a file.
func (v *volume) shrink(size int) error {
	available, err := v.available()
	if err != nil {
		return err
	}
	ballast, err := os.Create(filepath.Join(v.path, "ballast"))
	if err != nil {
		return err
	}
	defer ballast.Close()
	if err := syscall.Fallocate(int(ballast.Fd()), 0, 0, int64(available-size)&^4095); err != nil {
		return os.NewSyscallError("fallocate", err)
	}
	v.size, err = v.available()
	return err
}

func (v *volume) available() (int, error) {
	var stat syscall.Statfs_t
	err := syscall.Statfs(v.path, &stat)
	return int(stat.Bavail) * int(stat.Bsize), os.NewSyscallError("statfs", err)
}

// remove also frees the loop device.
func (v *volume) remove() error {
	return errors.Join(os.NewSyscallError("umount", syscall.Unmount(v.path, syscall.MNT_DETACH)), os.Remove(v.path))
}
