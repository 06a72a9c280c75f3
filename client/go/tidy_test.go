package quorate

import "testing"

func TestFilesAreReadAsEditorsSaveThem(t *testing.T) {
	for saved, want := range map[string]string{
		"\xef\xbb\xbftoken\r\n":                    "token\n",
		"\xff\xfea\x00b\x00\r\x00\n\x00":           "ab\n",
		"  -----END A----------BEGIN A-----\rAAAA": "-----END A-----\n-----BEGIN A-----\nAAAA\n",
	} {
		if got := string(tidy([]byte(saved))); got != want {
			t.Errorf("%q is read as %q", saved, got)
		}
	}
}
