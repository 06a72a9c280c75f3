// Render rewrites the reports in a directory from their .json files, without measuring.
package main

import (
	"fmt"
	"os"
	"path/filepath"

	"versus/report"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "Usage: render DIR")
		os.Exit(2)
	}
	if err := render(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "render:", err)
		os.Exit(1)
	}
}

func render(dir string) error {
	found := false
	renderers := map[string]func(string) error{
		"kafka.json":       report.Render,
		report.GatewayFile: report.RenderGateway,
	}
	for _, page := range []report.Page{report.Builds, report.Typical, report.Service} {
		renderers[page.File()] = page.Render
	}
	for name, render := range renderers {
		if _, err := os.Stat(filepath.Join(dir, name)); os.IsNotExist(err) {
			continue
		}
		found = true
		if err := render(dir); err != nil {
			return err
		}
	}
	if !found {
		return fmt.Errorf("%s has no results, such as kafka.json", dir)
	}
	return nil
}
