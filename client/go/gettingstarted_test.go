package quorate_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRealNodesRunTheProgramOfGettingStartedTwice(t *testing.T) {
	cluster := startDev(t)
	page, err := os.ReadFile("../../docs/getting-started.md")
	check(t, err)
	_, program, _ := strings.Cut(string(page), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	file := filepath.Join(t.TempDir(), "main.go")
	check(t, os.WriteFile(file, []byte(program), 0o600))
	// With -race as these tests, so that the dependencies are compiled once.
	if problems, err := exec.Command("go", "build", "-race", "-o", file+".out", file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, problems)
	}

	limit, end := context.WithTimeout(t.Context(), 2*time.Minute)
	defer end()
	for range 2 {
		running := exec.CommandContext(limit, file+".out")
		running.Env = append(os.Environ(), "QUORATE_ENDPOINTS="+strings.Join(cluster.endpoints, ","))
		running.Stderr = os.Stderr
		printed, err := running.Output()
		if err != nil || string(printed) != "packed\nshipped\ndelivered\n" {
			t.Fatalf("it printed %q: %v", printed, err)
		}
	}
}
