package kubernetes

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// maxWarnings is the maximum number of unknown fields that a response names.
const maxWarnings = 16

// convert encodes v as JSON and decodes the result as a T.
func convert[T any](v any) (result T, err error) {
	data, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(data, &result)
	}
	return result, err
}

// stringAt returns the string at a JSON pointer that has no escapes or array indexes, or "".
func stringAt(v any, pointer string) string {
	for key := range strings.SplitSeq(pointer, "/") {
		if key != "" {
			o, _ := v.(object)
			v = o[key]
		}
	}
	s, _ := v.(string)
	return s
}

// depth returns the number of nested objects and arrays in v.
func depth(v any) int {
	var children []any
	switch v := v.(type) {
	case object:
		children = slices.Collect(maps.Values(v))
	case []any:
		children = v
	default:
		return 0
	}
	deepest := 0
	for _, child := range children {
		deepest = max(deepest, depth(child))
	}
	return deepest + 1
}

// removeUnknownFields removes the fields that a Lease does not have, and reports them as the
// parameter fieldValidation specifies. The function sameName compares field names.
func (r *request) removeUnknownFields(document object, sameName func(a, b string) bool) error {
	paths := prune(document, reflect.TypeFor[lease](), "", sameName)
	slices.Sort(paths)
	var messages []string
	for _, path := range paths[:min(len(paths), maxWarnings)] {
		messages = append(messages, fmt.Sprintf("unknown field %+.100q", strings.TrimPrefix(path, ".")))
	}
	if len(paths) > maxWarnings {
		messages = append(messages, fmt.Sprintf("%d more unknown fields", len(paths)-maxWarnings))
	}
	switch mode := r.query.Get("fieldValidation"); {
	case len(messages) == 0 || mode == "Ignore":
	case mode == "Strict":
		return errors.New(strings.Join(messages, ", "))
	default:
		r.w.Header().Del("Warning") // from an earlier run of the transaction
		for _, message := range messages {
			r.w.Header().Add("Warning", "299 - "+strconv.Quote(message))
		}
	}
	return nil
}

// prune removes the fields of v that the type t does not have, and returns their paths.
func prune(v any, t reflect.Type, path string, sameName func(a, b string) bool) (removed []string) {
	if list, ok := v.([]any); ok && t.Kind() == reflect.Slice {
		for i, element := range list {
			removed = append(removed, prune(element, t.Elem(), fmt.Sprintf("%s[%d]", path, i), sameName)...)
		}
	}
	o, _ := v.(object)
	if len(o) == 0 || t.Kind() != reflect.Struct {
		return removed
	}
	fields := reflect.VisibleFields(t)
	for key, value := range o {
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			return name != "" && sameName(name, key)
		})
		if i < 0 {
			delete(o, key)
			removed = append(removed, path+"."+key)
		} else {
			removed = append(removed, prune(value, fields[i].Type, path+"."+key, sameName)...)
		}
	}
	return removed
}

// decodeYAML decodes one YAML document into objects, arrays and scalars.
func decodeYAML(body []byte) (any, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(body))
	var root yaml.Node
	if err := decoder.Decode(&root); err != nil {
		return nil, err
	}
	if len(root.Content) != 1 || !errors.Is(decoder.Decode(new(yaml.Node)), io.EOF) {
		return nil, errors.New("expected one YAML document")
	}
	return yamlValue(root.Content[0])
}

// yamlValue converts n in linear time. [yaml.Node.Decode] would expand aliases, and change strings
// that look like dates.
func yamlValue(n *yaml.Node) (value any, err error) {
	children := make([]any, len(n.Content))
	for i, child := range n.Content {
		if children[i], err = yamlValue(child); err != nil {
			return nil, err
		}
	}
	switch {
	case n.Kind == yaml.AliasNode:
		return nil, fmt.Errorf("line %d: YAML aliases are not supported", n.Line)
	case n.Kind == yaml.SequenceNode:
		return children, nil
	case n.Kind == yaml.MappingNode:
		o := object{}
		for i := 0; i < len(children); i += 2 {
			key := n.Content[i]
			if _, exists := o[key.Value]; exists || key.Kind != yaml.ScalarNode {
				return nil, fmt.Errorf("line %d: a key must be a unique string", key.Line)
			}
			o[key.Value] = children[i+1]
		}
		return o, nil
	case n.ShortTag() == "!!timestamp":
		return n.Value, nil
	}
	err = n.Decode(&value)
	return value, err
}
