package load

import (
	"path/filepath"
	"strings"
)

// An iniDialect is the syntax of the program that owns an INI file.
type iniDialect struct {
	name string
	// value reads the value that starts with text, the rest of a line after the separator. It may
	// consume further lines.
	value func(p *iniParser, text string) (string, error)

	fileName pattern // matches the paths of its files
	sections pattern // matches each section header of its files
	evidence pattern // matches a line that other programs' files are unlikely to have
}

var iniDialects = []iniDialect{
	{
		name: "git", value: (*iniParser).gitValue,
		fileName: newPattern(`(?i)(?:gitconfig|\.gitmodules|\.lfsconfig)(?:[.-][^/]*)?$|(?:^|[/.])git/config$`),
		sections: newPattern(`(?i)^(?:advice|alias|apply|blame|branch|color|column|commit|core|credential|delta|diff|difftool|` +
			`extensions|fetch|filter|format|gc|github|gpg|grep|gui|help|https?|include|includeIf|init|interactive|lfs|log|maintenance|merge|` +
			`mergetool|pack|pager|pretty|protocol|pull|push|rebase|receive|remote|rerere|safe|sendemail|stash|status|submodule|tag|url|user)(?: |$)`),
		evidence: newPattern(`(?mi)^\[(?:branch|credential|diff|difftool|filter|includeIf|merge|mergetool|remote|submodule|url) ".*"\]|` +
			`^\[(?:alias|core|init|pull|push|rebase|rerere)\]\n\t|^\t(?:email|signingkey|gpgsign|helper|sslVerify|conflictstyle|ui) = `),
	},
	{
		name: "systemd", value: (*iniParser).systemdValue,
		fileName: newPattern(`\.(?:service|socket|timer|mount|automount|swap|path|slice|target|network|netdev|link)(?:\.d/[^/]*\.conf)?$`),
		sections: newPattern(`^(?:Unit|Install|Service|Socket|Timer|Mount|Automount|Swap|Path|Slice|X-.*)$`),
		evidence: newPattern(`(?m)^[ \t]*(?:Exec(?:Start|Stop|Reload)\w*|WantedBy|After|Wants|Requires|Restart|Environment\w*|Listen\w+|OnCalendar)=`),
	},
	{
		name: "PHP", value: (*iniParser).phpValue,
		fileName: newPattern(`(?i)(?:^|/)(?:php(?:[.-][^/]*)?\.ini[^/]*|\.user\.ini|php-fpm\.conf)$`),
		sections: newPattern(``),
		evidence: newPattern(`(?m)^\[PHP\]`),
	},
}

// dialectOfName returns the dialect that the name of a file implies, or nil.
func dialectOfName(name string) *iniDialect {
	for i, d := range iniDialects {
		if d.fileName().MatchString(filepath.ToSlash(name)) {
			return &iniDialects[i]
		}
	}
	return nil
}

// dialectOfContent returns the dialect that the sections and entries of a file imply, or nil.
func dialectOfContent(content string) *iniDialect {
	for i, d := range iniDialects {
		if d.ownsSections(content) && d.evidence().MatchString(content) {
			return &iniDialects[i]
		}
	}
	return nil
}

// ownsSections reports whether a file has sections, and all are those of the dialect.
func (d *iniDialect) ownsSections(content string) (owns bool) {
	for line := range strings.Lines(content) {
		name, ok := sectionName(strings.TrimSpace(line))
		if ok && !d.sections().MatchString(name) {
			return false
		}
		owns = owns || ok
	}
	return owns
}

var gitEscapes = map[byte]byte{'n': '\n', 't': '\t', 'b': '\b', '"': '"', '\\': '\\'}

// gitValue reads a value as git-config(1) specifies it. Quotes can enclose any part of it.
func (p *iniParser) gitValue(text string) (string, error) {
	var value []byte
	length := 0 // of value without its unquoted white space at the end
	quoted := false
	for text != "" {
		c := text[0]
		text = text[1:]
		switch {
		case !quoted && (c == ';' || c == '#'):
			p.noteComment(string(c) + text)
			return string(value[:length]), nil
		case !quoted && (c == ' ' || c == '\t'):
			if len(value) > 0 {
				value = append(value, c)
			}
			continue
		case c == '"':
			quoted = !quoted
		case c != '\\':
			value = append(value, c)
		case text == "":
			text, _ = p.nextLine()
		case gitEscapes[text[0]] == 0:
			return "", lineErrorf(p.line, `the value has an escape that git rejects: a backslash is written as \\`)
		default:
			value = append(value, gitEscapes[text[0]])
			text = text[1:]
		}
		length = len(value)
	}
	if quoted {
		return "", lineErrorf(p.line, "the quote is not closed")
	}
	return string(value[:length]), nil
}

// systemdValue reads a value as systemd.syntax(7) specifies it. No comment can follow a value.
func (p *iniParser) systemdValue(text string) (string, error) {
	start := p.line
	var joined strings.Builder
	for endsWithEscape(text) {
		joined.WriteString(text[:len(text)-1] + " ")
		text, _ = p.nextLine()
		for isINIComment(strings.TrimSpace(text)) {
			text, _ = p.nextLine()
		}
	}
	value := strings.TrimSpace(joined.String() + text)
	if inner, rest, ok := cutQuoted(value); ok && rest == "" {
		return p.unescape(inner, value[0]), nil
	}
	if strings.ContainsAny(value, `"'`) {
		p.warnf("line %d: the quotes stay in the value, because systemd splits it into words", start)
	}
	return value, nil
}

var phpUnescaper = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`)

// phpValue reads a value as parse_ini_file does, but evaluates no constant or expression. Quoted
// parts are concatenated, and can span lines.
func (p *iniParser) phpValue(text string) (string, error) {
	start := p.line
	var value strings.Builder
	for text != "" && text[0] != ';' {
		if end := strings.IndexAny(text, `"';`); end != 0 {
			if end < 0 {
				end = len(text)
			}
			value.WriteString(strings.TrimSpace(text[:end]))
			text = text[end:]
			continue
		}
		inner, rest, ok := p.cutMultiline(text)
		if !ok {
			return "", lineErrorf(p.line, "the quote is not closed")
		}
		if text[0] == '"' {
			inner = phpUnescaper.Replace(inner)
		}
		value.WriteString(inner)
		text = strings.TrimSpace(rest)
	}
	p.noteComment(text)
	p.file.noteReference(start, value.String())
	return value.String(), nil
}
