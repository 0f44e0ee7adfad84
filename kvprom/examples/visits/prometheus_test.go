package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var withPrometheus = flag.Bool("prometheus", false, "run the tests that need prometheus and promtool in PATH")

// copyRules returns a new directory with a copy of alerts.yml.
func copyRules(t *testing.T) (dir string) {
	if !*withPrometheus {
		t.Skip("needs -prometheus")
	}
	rules, err := os.ReadFile("alerts.yml")
	require.NoError(t, err)
	dir = t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "alerts.yml"), rules, 0o600))
	return dir
}

func promtool(t *testing.T, dir, input string, args ...string) string {
	cmd := exec.CommandContext(t.Context(), "promtool", args...)
	cmd.Dir = dir
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func TestAlertsFireOnlyOnTheirConditions(t *testing.T) {
	dir := copyRules(t)
	require.Contains(t, promtool(t, dir, "", "check", "rules", "alerts.yml"), "7 rules found")
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	promtool(t, dir, "", "test", "rules", "alerts_test.yml")
}

func TestPrometheusScrapesTheService(t *testing.T) {
	dir := copyRules(t)
	_, service := startService(t)
	_, metrics := call(t, "GET", service+"/metrics")
	promtool(t, dir, metrics, "check", "metrics")

	server := startPrometheus(t, dir, strings.TrimPrefix(service, "http://"))
	for _, query := range []string{
		`up == 1`,
		`revkv_bucket_commits_total{bucket="visits"} == 3`,
		`revkv_bucket_keys{bucket="visits"} == 1`,
		`revkv_disk_free_bytes > 0`,
		`histogram_quantile(0.99, revkv_fsync_duration_seconds_bucket) > 0`,
	} {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			response, err := http.Get(server + "/api/v1/query?query=" + url.QueryEscape(query))
			require.NoError(t, err)
			defer response.Body.Close()
			var body struct{ Data struct{ Result []any } }
			require.NoError(t, json.NewDecoder(response.Body).Decode(&body))
			require.Len(t, body.Data.Result, 1)
		}, time.Minute, 200*time.Millisecond, query)
	}
}

// startPrometheus starts a server that scrapes a target, and returns its URL.
func startPrometheus(t *testing.T, dir, target string) string {
	config := fmt.Sprintf(`
global: {scrape_interval: 1s}
rule_files: [alerts.yml]
scrape_configs: [{job_name: visits, static_configs: [{targets: [%q]}]}]
`, target)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address := listener.Addr().String()
	require.NoError(t, listener.Close())

	cmd := exec.CommandContext(t.Context(), "prometheus",
		"--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+address, "--log.level=warn")
	cmd.Dir = dir
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the context of the test has killed it
	return "http://" + address
}
