package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Writes and syncs a file of 1 MiB, which leaves it in the page cache.
func cachedFile(t *testing.T, path string) *os.File {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, make([]byte, mebibyte), 0o644)); err != nil {
		t.Fatal(err)
	}
	file := must(os.Open(path))
	t.Cleanup(func() { check(file.Close()) })
	check(file.Sync())
	return file
}

func TestOnlyTheFilesBelowTheDirectoryAreEvicted(t *testing.T) {
	dir := t.TempDir()
	var system unix.Statfs_t
	check(unix.Statfs(dir, &system))
	if system.Type == unix.TMPFS_MAGIC {
		t.Skip("the temporary directory is not on a disk")
	}
	servers := filepath.Join(dir, "servers")
	inside, outside := cachedFile(t, filepath.Join(servers, "node", "data")), cachedFile(t, filepath.Join(dir, "other"))
	check(os.Symlink(outside.Name(), filepath.Join(servers, "link")))
	check(os.WriteFile(filepath.Join(servers, "empty"), nil, 0o644))

	if cached, err := evict(servers); cached != 0 || err != nil || must(cachedBytes(inside)) != 0 {
		t.Errorf("%d bytes stay cached: %v", cached, err)
	}
	if must(cachedBytes(outside)) == 0 {
		t.Error("a file outside the directory was evicted")
	}
}

func TestPagesThatCannotBeEvictedAreReported(t *testing.T) {
	dir := t.TempDir()
	file := cachedFile(t, filepath.Join(dir, "data"))
	mapped := must(unix.Mmap(int(file.Fd()), 0, mebibyte, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE))
	defer func() { check(unix.Munmap(mapped)) }()
	if cached, err := evict(dir); cached == 0 || err != nil {
		t.Errorf("the result is %d bytes, %v", cached, err)
	}
}

func TestAMissingDirectoryDoesNotCountAsEvicted(t *testing.T) {
	if _, err := evict(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the error is %v", err)
	}
}

func TestAReplayFromMemoryIsRejected(t *testing.T) {
	for diskBytes, want := range map[int64]string{0: "not cold", 790: "not cold", 800: "", 3000: ""} {
		if err := verifyReadFromDisk(diskBytes, 1000); !failsWith(err, want) {
			t.Errorf("reading %d bytes of 1000 results in %v", diskBytes, err)
		}
	}
}
