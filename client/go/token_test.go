package quorate_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"quorate"
)

// Has the form of a JWT, and this length. Its header is {"alg":"ES256"}.
func jwtOf(bytes int) string {
	const start = "eyJhbGciOiJFUzI1NiJ9.e30."
	return start + strings.Repeat("A", bytes-len(start))
}

// The kubelet writes a new folder, and then replaces the link through which the file's own link leads.
func TestJWTIsRenewedThroughLinks(t *testing.T) {
	dir := t.TempDir()
	project := func(folder, token string) {
		check(t, os.Mkdir(filepath.Join(dir, folder), 0o700))
		write(t, filepath.Join(dir, folder, "token"), []byte(token))
		check(t, os.Symlink(folder, filepath.Join(dir, "..next")))
		check(t, os.Rename(filepath.Join(dir, "..next"), filepath.Join(dir, "..data")))
	}
	check(t, os.Symlink("..data/token", filepath.Join(dir, "token")))
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.token = jwtOf(900)
		project("first", cluster.token)
		options := cluster.options()
		options.TokenFile = filepath.Join(dir, "token")
		client, err := quorate.New(options)
		check(t, err)
		defer client.Close()
		_, err = client.Append(t.Context(), "l", quorate.Text("a"))
		check(t, err)

		longest := jwtOf(12 << 10)
		project("second", "\ufeff"+longest+"\r\n")
		cluster.locked(func() { cluster.token = longest })
		_, _, err = client.DescribeLog(t.Context(), "l", quorate.Consistency{})
		check(t, err)
	})
}

func TestFileWithoutAJWTIsRefusedWithoutItsText(t *testing.T) {
	good := jwtOf(90)
	for _, wrong := range []struct{ text, why string }{
		{jwtOf(12<<10 + 1), "12289 bytes, and the limit is 12288"},
		{"Bearer " + good, "nothing around it"},
		{`{"access_token": "` + good + `"}`, "nothing around it"},
		{good + ".AAAA.AAAA", "signed JWT"},
		{good + "\nAAAA", "signed JWT"},
		{"mail.example.org", "signed JWT"},
	} {
		path := write(t, filepath.Join(t.TempDir(), "token"), []byte(wrong.text))
		_, err := quorate.New(quorate.Options{Endpoints: []string{"127.0.0.1:1"}, TokenFile: path})
		expectFailure(t, err, quorate.ErrInvalid, quorate.EffectNone)
		if !strings.Contains(err.Error(), wrong.why) || strings.Contains(err.Error(), "eyJ") {
			t.Errorf("expected %q: %v", wrong.why, err)
		}
	}
}
