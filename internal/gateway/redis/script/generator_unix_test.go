//go:build unix

package script_test

import (
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
)

// A grammar maps the name of a rule to its alternatives, which are lists of words.
// testdata/grammar.txt describes the notation.
type grammar map[string][][]string

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func readGrammar(t *testing.T) grammar {
	t.Helper()
	rules := grammar{}
	var name string
	for line := range strings.Lines(readFile(t, "testdata/grammar.txt")) {
		if !strings.HasPrefix(line, "\t") { // a name, or a comment before a name
			name = strings.TrimSpace(line)
			continue
		}
		for alternative := range strings.SplitSeq(line, "|") {
			rules[name] = append(rules[name], strings.Fields(alternative))
		}
	}
	return rules
}

// A generator derives random programs from a grammar.
type generator struct {
	*rand.Rand

	rules   grammar
	tokens  []string
	glued   bool            // the next word continues the last token
	covered map[string]bool // productions
}

// A place is the context in which a rule is expanded.
type place struct {
	depth            int // remaining levels of statements and expressions
	inLoop, variadic bool
}

func newGenerator(rules grammar, seed uint64) *generator {
	return &generator{Rand: rand.New(rand.NewPCG(seed, 0)), rules: rules, covered: map[string]bool{}}
}

// derive returns the tokens of a random expansion of a rule.
func (g *generator) derive(rule string) []string {
	g.tokens = nil
	g.expand(rule, place{depth: 3 + g.IntN(4), variadic: true})
	return g.tokens
}

func (g *generator) expand(rule string, p place) {
	alternatives := g.rules[rule]
	if len(alternatives) == 0 {
		panic("the grammar has no rule " + rule)
	}
	words := alternatives[g.IntN(len(alternatives))]
	switch rule {
	case "stat", "any", "operand", "number", "folded", "string", "call", "function", "element":
		p.depth--
		if p.depth < 0 {
			words = alternatives[0]
		}
	case "loop":
		p.inLoop = true
	case "body", "variadic":
		p.inLoop, p.variadic = false, rule == "variadic"
	case "break":
		if !p.inLoop {
			return
		}
	case "varargs":
		if !p.variadic {
			words = []string{"$atom"}
		}
	}
	for _, word := range words {
		g.write(word, p)
	}
}

func (g *generator) write(word string, p place) {
	switch {
	case word == "&":
		g.glued = true
	case word[0] == '@':
		g.covered[word[1:]] = true
	case word[0] == '$' && len(word) > 1:
		rule, count := word[1:], 1
		if i := strings.IndexAny(word, "*="); i >= 0 {
			rule = word[1:i]
			count, _ = strconv.Atoi(word[i+1:])
			if word[i] == '*' {
				count = g.IntN(count + 1)
			}
		}
		for range count {
			g.expand(rule, p)
		}
	case word[0] == '`':
		text, _ := strconv.Unquote(`"` + word[1:] + `"`)
		g.write(text, p)
	case g.glued:
		g.tokens[len(g.tokens)-1] += word
		g.glued = false
	default:
		g.tokens = append(g.tokens, word)
	}
}

// join separates tokens with random white space and comments, or with nothing where that is valid.
func (g *generator) join(tokens []string) string {
	const punctuation = "(){},;+*/%^#"
	var b strings.Builder
	previous := ""
	for _, token := range tokens {
		canTouch := strings.Contains(punctuation, previous) || strings.Contains(punctuation, token)
		if !canTouch || g.IntN(8) == 0 {
			b.WriteByte(' ')
		}
		if token != "(" && g.IntN(100) == 0 { // a line break cannot precede the arguments of a call
			b.WriteString(" " + g.derive("gap")[0])
		}
		b.WriteString(token)
		previous = token
	}
	return b.String()
}
