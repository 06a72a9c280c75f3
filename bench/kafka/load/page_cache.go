package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Evicts the files of one system, and fails the run unless nearly all of them have left the page cache. It tries again
// while the servers' background work puts files back.
func (d *deployment) requireEvicted() {
	allowed := d.totalBytes(historyTopic) / 10
	d.require(eventually(time.Minute, func() error {
		// Dirty pages can't be evicted.
		flushed(d.dir)
		if cached := must(evict(d.dir)); cached > allowed {
			return fmt.Errorf("%d bytes of %s stay in the page cache; at most %d may", cached, d.dir, allowed)
		}
		return nil
	}))
}

// An eviction doesn't reach the servers' own caches, so the reads themselves have to show that a replay was cold. The
// margin is for a system that stores records in fewer bytes than it reports.
func verifyReadFromDisk(diskBytes, historyBytes int64) error {
	if historyBytes <= 0 || diskBytes < historyBytes*8/10 {
		return fmt.Errorf("the replay was not cold: the servers read %d bytes from the disk for a topic of %d; raise SIZE", diskBytes, historyBytes)
	}
	return nil
}

// The bytes that the processes have read from disks so far, without those from the page cache.
func diskReads(pids []string) (bytes int64) {
	for _, pid := range pids {
		bytes += int64(number(field("/proc/"+pid+"/io", "read_bytes")))
	}
	return bytes
}

// Evicts the files below a directory from the page cache, and returns how many of their bytes are still cached.
func evict(dir string) (cached int64, err error) {
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var bytes int64
			bytes, err = evictFile(path)
			cached += bytes
		}
		// A server may have deleted the file since its directory was listed.
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil
		}
		return err
	})
	return cached, err
}

func evictFile(path string) (cached int64, err error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if err := unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return 0, fmt.Errorf("evicting %s: %w", path, err)
	}
	// Kafka maps its indexes into memory, and Linux keeps mapped pages. They hold no records.
	if extension := filepath.Ext(path); extension == ".index" || extension == ".timeindex" {
		return 0, nil
	}
	return cachedBytes(file)
}

func cachedBytes(file *os.File) (cached int64, err error) {
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return 0, err
	}
	mapped, err := unix.Mmap(int(file.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, fmt.Errorf("mapping %s: %w", file.Name(), err)
	}
	defer func() { err = errors.Join(err, unix.Munmap(mapped)) }()
	pageSize := os.Getpagesize()
	pages := make([]byte, (len(mapped)+pageSize-1)/pageSize)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return 0, fmt.Errorf("mincore of %s: %w", file.Name(), errno)
	}
	for _, page := range pages {
		cached += int64(page&1) * int64(pageSize)
	}
	return cached, nil
}
