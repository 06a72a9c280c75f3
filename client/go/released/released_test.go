// Programs written for a released version keep compiling: every line of the lists in this folder still holds.
// With RELEASE=VERSION, the test writes the list of a new release.
package released

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	// A change of these packages must invalidate a cached result.
	_ "quorate"
	_ "quorate/quorateadminv1"
	_ "quorate/quoratev1"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Opens a compiled package. With the flags of this test, it is in the build cache already.
func compiled(path string) (io.ReadCloser, error) {
	arguments := []string{"list", "-export", "-f={{.Export}}"}
	race := debug.BuildSetting{Key: "-race", Value: "true"}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, race) {
		arguments = append(arguments, "-race")
	}
	command := exec.Command("go", append(arguments, path)...)
	command.Stderr = os.Stderr
	file, err := command.Output()
	if err != nil {
		return nil, err
	}
	return os.Open(strings.TrimSpace(string(file)))
}

func broken(released, today []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool { return slices.Contains(today, line) })
}

func TestEverythingReleasedStillHolds(t *testing.T) {
	packages := importer.ForCompiler(token.NewFileSet(), "gc", compiled)
	sdk, err := packages.Import("quorate")
	check(t, err)
	today := list(sdk)
	// The members of the generated stubs follow from the protocol, which has lists of its own.
	for _, path := range []string{"quorate/quorateadminv1", "quorate/quoratev1"} {
		stubs, err := packages.Import(path)
		check(t, err)
		for _, name := range exportedNames(stubs) {
			today = append(today, stubs.Name()+"."+name+" exists")
		}
	}
	if release := os.Getenv("RELEASE"); release != "" {
		check(t, os.WriteFile(release+".txt", []byte(strings.Join(today, "\n")+"\n"), 0o644))
	}
	files, err := filepath.Glob("*.txt")
	check(t, err)
	if len(files) == 0 {
		t.Fatal("there is no release to compare with")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		for _, line := range broken(strings.Split(strings.TrimSpace(string(text)), "\n"), today) {
			t.Errorf("%s promises: %s", file, line)
		}
	}
}

const shapes = `package shapes
type Size struct{ Width, Height int }
type Shape struct{ Name string; *base }
type base struct{ Sides int }
func (s Shape) Area() int { return 0 }
func (s *Shape) Grow(by int) {}
type Tool interface{ Cut() }
type Sealed interface{ sealed() }
type Kind int
const ( Round Kind = iota; Square )
func New(sides int) *Shape { return nil }
`

func listSource(t *testing.T, source string) []string {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "shapes.go", source, 0)
	check(t, err)
	pkg, err := new(types.Config).Check("shapes", files, []*ast.File{file}, nil)
	check(t, err)
	return list(pkg)
}

func TestWhatBreaksAProgram(t *testing.T) {
	released := listSource(t, shapes)
	for _, change := range []struct{ from, to, breaks string }{
		{"Height int", "Height, Depth int", "Size has the unkeyed literal {Width, Height}"},
		{"Height int", "Height, depth int", "Size has the unkeyed literal {Width, Height}"},
		{"Width, Height", "Height, Width", "Size has the unkeyed literal {Width, Height}"},
		{"*base", "*base; tags []string", "Shape is comparable"},
		{"Cut()", "Cut(); Turn()", "Tool is implemented by {Cut}"},
		{"Name string", "Name int", "Shape.Name is a field of type string"},
		{"Sides", "sides", "Shape.Sides is a promoted field of type int"},
		{"(s Shape)", "(s *Shape)", "Shape.Area of a value is func() int"},
		{"sides int", "sides int, more ...int", "New is func(int) *Shape"},
		{"Square", "Oval; Square", "Square is 1"},
		// Additions, and changes that a program can't see.
		{"*base", "*base; Colour string", ""},
		{"sealed()", "sealed(); Open()", ""},
		{"(s *Shape) Grow(by", "(s Shape) Grow(factor", ""},
		{"Square", "Square; Oval", ""},
	} {
		if strings.Count(shapes, change.from) != 1 {
			t.Fatalf("%q must occur once", change.from)
		}
		today := listSource(t, strings.Replace(shapes, change.from, change.to, 1))
		if got := strings.Join(broken(released, today), "; "); got != change.breaks {
			t.Errorf("%q instead of %q breaks %q, want %q", change.to, change.from, got, change.breaks)
		}
	}
}
