package quorate_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// The client of quorate-launcher, whose --help explains the options and the requests.
type launcher struct {
	turn     sync.Mutex
	requests io.Writer
	answers  *bufio.Reader
}

// Configures nodes in dir. Those that are started are killed when the test ends.
func newLauncher(t testing.TB, programs, dir string, options ...string) *launcher {
	t.Helper()
	find := exec.Command("../../local/find-launcher.sh", programs)
	find.Stderr = os.Stderr
	path, err := find.Output()
	check(t, err)
	command := exec.Command(strings.TrimSpace(string(path)), append([]string{programs, dir}, options...)...)
	command.Stderr = os.Stderr
	requests, err := command.StdinPipe()
	check(t, err)
	answers, err := command.StdoutPipe()
	check(t, err)
	check(t, command.Start())
	t.Cleanup(func() {
		check(t, requests.Close())
		check(t, command.Wait())
	})
	return &launcher{requests: requests, answers: bufio.NewReader(answers)}
}

// Returns the results of a request.
func (l *launcher) ask(t testing.TB, request ...string) []string {
	t.Helper()
	l.turn.Lock()
	defer l.turn.Unlock()
	_, err := fmt.Fprintln(l.requests, strings.Join(request, "\t"))
	check(t, err)
	line, err := l.answers.ReadString('\n')
	check(t, err)
	words := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
	if words[0] != "ok" {
		t.Fatal(strings.Join(words[1:], "\n"))
	}
	return words[1:]
}
