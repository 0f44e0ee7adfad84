package load

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGitConfig(t *testing.T) {
	cases := map[string]configCase{
		"quotes":       {text: "[alias]\n\ta = \"echo \\\"hi\\\"; date\"\n\tb = log --format=\"%h %s\" -1\n", want: "alias.a=echo \"hi\"; date\nalias.b=log --format=%h %s -1\n"},
		"escapes":      {text: "[core]\n\ta = C:\\\\bin\\tx\n\tb = 'x'\n", want: "core.a=C:\\bin\tx\ncore.b='x'\n"},
		"comments":     {text: "[core]\n\ta = 1;c\n\tb = x#c\n\tc = \" # \" ; c\n", want: "core.a=1\ncore.b=x\ncore.c= # \n"},
		"continuation": {text: "[alias]\n\ta = \"!f() { \\\n  x; }\"\n\tb = y\\\nz\n", want: "alias.a=!f() {   x; }\nalias.b=yz\n"},
		"indentation":  {text: "[user]\nname = a\n\temail = b\n\t\tbare\n  [core]\n", want: "user.name=a\nuser.email=b\nuser.bare=true\ncore={}\n"},
	}
	checkFlattened(t, cases, "home/.gitconfig", "repo/.git/config", "saved.ini", "")
}

func TestSystemdUnit(t *testing.T) {
	cases := map[string]configCase{
		"continuation": {text: "[Service]\nExecStart=/run \\\n# no\n  --a=1\\\n--b\nUser=x\n", want: "Service.ExecStart=/run    --a=1 --b\nService.User=x\n"},
		"no comments":  {text: "[Service]\nExecStart=/a ; /b # c\n", want: "Service.ExecStart=/a ; /b # c\n"},
		"indentation":  {text: "[Unit]\nAfter=a\n  Wants=b\n", want: "Unit.After=a\nUnit.Wants=b\n"},
		"one word":     {text: "[Service]\nEnvironment=\"A=\\\"1\\\" 2\"\n", want: "Service.Environment=A=\"1\" 2\n"},
		"two words":    {text: "[Service]\nEnvironment=\"A=1\" \"B=2\"\n", want: "Service.Environment=\"A=1\" \"B=2\"\n"},
	}
	checkFlattened(t, cases, "shop.service", "shop.service.d/local.conf", "saved.ini", "")
}

func TestPHPConfig(t *testing.T) {
	cases := map[string]configCase{
		"comments":      {text: "[PHP]\na = 128M;c\nb = \"UTC\"; c\nc = x # y\nd = ;c\n", want: "PHP.a=128M\nPHP.b=UTC\nPHP.c=x # y\nPHP.d=\n"},
		"escapes":       {text: "[PHP]\na = \"\\\"\\\\\\n\"\nb = \"C:\\php\\\"\nc = '\\\\;'\nd = On\n", want: "PHP.a=\"\\\\n\nPHP.b=C:\\php\\\nPHP.c=\\\\;\nPHP.d=On\n"},
		"concatenation": {text: "[PHP]\na = \"x \" y \"z\"\n", want: "PHP.a=x yz\n"},
		"several lines": {text: "[PHP]\na = \"x\n; y\n  b = z\"\n  c = 1\n", want: "PHP.a=x\n; y\n  b = z\nPHP.c=1\n"},
	}
	checkFlattened(t, cases, "php.ini", "php.ini-production", "saved.ini", "")
}

func TestInvalidInItsDialect(t *testing.T) {
	for _, c := range []struct{ name, text, want, note string }{
		{".gitconfig", "[core]\n\ta = \"x\n\tb = 1\n", "core.a=\"x\ncore.b=1\n", "line 2: the quote is not closed"},
		{"app.ini", "[core]\n\ta = x#y\n\tb = C:\\data\n", "core.a=x#y\ncore.b=C:\\data\n", "line 3: the value has an escape"},
		{"php.ini", "[PHP]\na = O'Brien\n", "PHP.a=O'Brien\n", "line 2: the quote is not closed"},
	} {
		got, notes, err := read(c.name, c.text, flatten)
		require.NoError(t, err)
		require.Equal(t, c.want, got)
		require.Contains(t, strings.Join(notes, "\n"), c.note)
	}
}

// checkFlattened runs cases with Flatten under several file names.
func checkFlattened(t *testing.T, cases map[string]configCase, names ...string) {
	for label, c := range cases {
		c.options = flatten
		cases[label] = c
	}
	for _, name := range names {
		t.Run(filepath.Base(name), func(t *testing.T) { checkCases(t, name, cases) })
	}
}

// Where dialects disagree and the file names none, a note names the line.
func TestUnknownINIDialect(t *testing.T) {
	for _, c := range []struct{ text, want, note string }{
		{`a = "echo \"hi\"; date"`, `a=echo "hi"; date`, ""},
		{`a = "C:\data\"`, `a=C:\data\`, ""},
		{`"a=b" = 'x'`, `a=b=x`, ""},
		{"a =\n  x\n  y>=1", "a=\nx\ny>=1", ""},
		{`a = "UTC"; for logs`, "a=UTC", `line 1: the text from the ; on was left out`},
		{"a\n  b = 1", "a=true\nb=1", `line 1: the name has no value`},
		{"a = x \\\n  y \\\n  z\nb = 1", "a=x   y   z\nb=1", `line 1: the \ at its end joins`},
		{"a = x,\\\nb = 1", "a=x,\\\nb=1", `line 1: the \ at the end of a line stays`},
		{"a =\n  x \\\n  y", "a=\nx \\\ny", `line 1: the \ at the end of a line stays`},
		{"a = C:\\x\\\n  D:\\", "a=C:\\x\\\nD:\\", `line 1: the \ at the end of a line stays`},
		{"a = \"5\nb = 7\"", "a=\"5\nb=7\"", "line 1: the quotes stay"},
		{"a = 1\n\tb = 2", "a=1\nb = 2", "line 2 continues the value in line 1"},
		{"a =\n  [b]", "a=\n[b]", "line 2 continues the value in line 1"},
		{"a = \"x\ny\"\nb = 1", "a=x\ny\nb=1", "line 1: the quoted value continues until line 2"},
		{"a = \"x\nb = \"y\"", "a=\"x\nb=y", "line 1: the quotes stay"},
		{`a = "x" "y" ; c`, `a="x" "y"`, "line 1: the quotes stay"},
		{`a = "x ; y" z`, `a="x ; y" z`, "line 1: the quotes stay"},
		{`a = "\\host\share"`, `a=\\host\share`, `line 1: \\ stays`},
		{"a = 128M;c", "a=128M;c", `line 1: the text after a ; or # stays`},
		{"a = “x”", "a=“x”", "line 1: the quotes are typographic"},
		{strings.Repeat("c = 1 ; c\n", 20) + "a = 1\n b = 2", strings.Repeat("c=1\n", 20) + "a=1\nb = 2", "line 22 continues"},
	} {
		got, notes, err := read("app.ini", c.text, Options{})
		require.NoError(t, err, c.text)
		require.Equal(t, c.want+"\n", got, c.text)
		if c.note == "" {
			require.Empty(t, notes, c.text)
			continue
		}
		require.Contains(t, strings.Join(notes, "\n"), c.note, c.text)
	}
}

// The sections of git and systemd have common names, which alone do not select their dialects.
func TestCommonSectionNames(t *testing.T) {
	checkCases(t, "app.ini", map[string]configCase{
		"user":    {text: "[user]\ncolor = #fff\nhome = C:\\ann\n", options: flatten, want: "user.color=#fff\nuser.home=C:\\ann\n"},
		"tabs":    {text: "[http]\n\tsecret = a#b\n[log]\n\tdir = C:\\tmp\n", options: flatten, want: "http.secret=a#b\nlog.dir=C:\\tmp\n"},
		"Service": {text: "[Service]\nPort=80 ; c\n", options: flatten, want: "Service.Port=80\n"},
	})
}

func TestSettingsAreNotTables(t *testing.T) {
	checkCases(t, "pool.conf", map[string]configCase{
		"comment lines":   {text: "; Owner, group\nuser = web\n; Address\nlisten = 9000\n", want: "user=web\nlisten=9000\n"},
		"colons":          {text: "; Owner\nuser: web\n;; Address\nlisten: 9000\n", want: "user=web\nlisten=9000\n"},
		"after values":    {text: "user = web ; Owner\nlisten = 9000 ; Address\n", want: "user=web\nlisten=9000\n"},
		"bare name":       {text: "; Owner\nuser=web\nquick\n", want: "user=web\nquick=true\n"},
		"all commented":   {text: "; Owner\n;user = web\n;listen = 9000\n", err: "has no keys"},
		"other comments":  {text: "// Owner, group\nuser = web\n// Address, port\nlisten = 9000\n", err: "the format is not recognised"},
		"table, index":    {text: ";name;url\n0;a;x?y=1\n1;b;z\n", options: Options{Value: "url"}, want: "a=x?y=1\nb=z\n"},
		"table, column B": {text: ";key;value\n;a;x=1\n", want: "a=x=1\n"},
		"table, sep=":     {text: "sep=;\n;key;value\n;a;1\n", want: "a=1\n"},
		"table, titles":   {text: "Name: x;;\nDate: y;;\n;;\nkey;value;c\na;1;\n", want: "a=1\n"},
		"table, note":     {text: "Name: x;\nDate: y;\n;\nkey;value\na;1\n", want: "a=1\n"},
		"quoted in .env":  {text: "A='\n; x\n'\n", want: "A=\n; x\n\n"},
	})
	_, _, err := read("pool.csv", "; Owner\nuser = web\n; Address\nlisten = 9000\n", Options{})
	require.ErrorContains(t, err, "looks like INI")
}

// Random values are read as git reads them, and reported if git rejects them.
func TestINIAgreesWithGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	// Versions of git differ in whether an unquoted tab becomes a space, so there is none.
	parts := []string{"a", "b c", " ", `"`, `"`, `\"`, `\\`, `\n`, `\x`, ";", "#", "'", "=", "\\\n", "\\\n  "}
	random := rand.New(rand.NewPCG(1, 2))
	file := filepath.Join(t.TempDir(), "gitconfig")
	for range 200 {
		value := ""
		for range random.IntN(6) {
			value += parts[random.IntN(len(parts))]
		}
		text := fmt.Sprintf("[a]\nb = %s\n\n", value)
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		want, invalid := exec.Command("git", "config", "--file", file, "a.b").Output()
		got, notes, err := read(file, text, flatten)
		accepted := err == nil && !strings.Contains(strings.Join(notes, "\n"), "would reject")
		require.Equal(t, invalid == nil, accepted, "%q: %v", value, err)
		if accepted {
			require.True(t, strings.HasPrefix(got, "a.b="+string(want)), "%q: %q, not %q", value, got, want)
		}
	}
}
