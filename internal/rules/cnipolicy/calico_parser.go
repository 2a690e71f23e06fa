package cnipolicy

import "strings"

const (
	// maxSelectorBytes limits a selector, and with it the depth of the parser's recursion.
	maxSelectorBytes = 8 << 10
	keyCharacters    = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./-"
)

// parseCalico parses one of Calico's selector expressions. An empty one matches everything, and one that is too long or
// not understood may.
func parseCalico(text string, labels lookup) selector {
	p := &calicoParser{rest: strings.TrimSpace(text), labels: labels}
	switch {
	case p.rest == "":
		return constant(yes)
	case len(p.rest) > maxSelectorBytes:
		return constant(maybe)
	}

	parsed := p.disjunction()
	if p.failed || p.rest != "" {
		return constant(maybe)
	}
	return parsed
}

// calicoParser is a recursive descent parser. Once it has failed, its results are meaningless.
type calicoParser struct {
	rest   string // the unread input, without leading white space
	labels lookup
	failed bool
}

func (p *calicoParser) disjunction() selector {
	terms := []selector{p.conjunction()}
	for p.accept("||") {
		terms = append(terms, p.conjunction())
	}
	return anyOf(terms...)
}

func (p *calicoParser) conjunction() selector {
	terms := []selector{p.operand()}
	for p.accept("&&") {
		terms = append(terms, p.operand())
	}
	return allOf(terms...)
}

func (p *calicoParser) operand() selector {
	var inner selector
	switch {
	case p.accept("!"):
		return not(p.operand())
	case p.accept("("):
		inner = p.disjunction()
	case p.accept("all("):
		inner = constant(yes)
	case p.accept("has("):
		inner = p.labels.has(p.key())
	default:
		return p.comparison(p.key())
	}

	p.require(p.accept(")"))
	return inner
}

func (p *calicoParser) comparison(key string) selector {
	switch {
	case p.accept("=="):
		return p.labels.in(key, p.literal())
	case p.accept("!="):
		return not(p.labels.in(key, p.literal()))
	case p.accept("in"):
		return p.labels.in(key, p.set()...)
	case p.accept("not", "in"):
		return not(p.labels.in(key, p.set()...))
	case p.accept("contains"):
		return p.substring(key, strings.Contains)
	case p.accept("starts", "with"):
		return p.substring(key, strings.HasPrefix)
	case p.accept("ends", "with"):
		return p.substring(key, strings.HasSuffix)
	}

	p.failed = true
	return nil
}

func (p *calicoParser) substring(key string, has func(value, part string) bool) selector {
	part := p.literal()
	return p.labels.where(key, func(value string) bool { return has(value, part) })
}

func (p *calicoParser) set() []string {
	p.require(p.accept("{"))
	if p.accept("}") {
		return nil
	}

	values := []string{p.literal()}
	for p.accept(",") {
		values = append(values, p.literal())
	}

	p.require(p.accept("}"))
	return values
}

// literal reads a string in single or double quotes. The syntax has no escapes.
func (p *calicoParser) literal() string {
	if !strings.HasPrefix(p.rest, "'") && !strings.HasPrefix(p.rest, `"`) {
		p.failed = true
		return ""
	}

	value, rest, closed := strings.Cut(p.rest[1:], p.rest[:1])
	p.require(closed)
	p.rest = strings.TrimSpace(rest)
	return value
}

func (p *calicoParser) key() string {
	rest := strings.TrimLeft(p.rest, keyCharacters)
	key := strings.TrimSuffix(p.rest, rest)
	p.require(key != "")
	p.rest = strings.TrimSpace(rest)
	return key
}

// accept consumes the tokens if the input continues with all of them.
func (p *calicoParser) accept(tokens ...string) bool {
	rest := p.rest
	for _, token := range tokens {
		after, found := strings.CutPrefix(rest, token)
		if !found {
			return false
		}
		rest = strings.TrimSpace(after)
	}

	p.rest = rest
	return true
}

func (p *calicoParser) require(ok bool) { p.failed = p.failed || !ok }
