package kubernetes

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// The field numbers in this file come from the generated.proto files in k8s.io/api
// (coordination/v1) and k8s.io/apimachinery (pkg/apis/meta/v1 and pkg/runtime).

// protobufMagic precedes the envelope, a runtime.Unknown message that contains the object.
const protobufMagic = "k8s\x00"

// A message is an encoded protobuf message. Its methods append a field.
type message []byte

func (m message) bytes(n protowire.Number, v []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, n, protowire.BytesType), v)
}

func (m message) string(n protowire.Number, v string) message {
	return protowire.AppendString(protowire.AppendTag(m, n, protowire.BytesType), v)
}

func (m message) int(n protowire.Number, v int64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, n, protowire.VarintType), uint64(v))
}

func (m message) optionalBool(n protowire.Number, v *bool) message {
	if v == nil {
		return m
	}
	return m.int(n, int64(protowire.EncodeBool(*v)))
}

// time appends a Time or MicroTime. The zero time is an empty message.
func (m message) time(n protowire.Number, t time.Time) message {
	if t.IsZero() {
		return m.bytes(n, nil)
	}
	return m.bytes(n, message{}.int(1, t.Unix()).int(2, int64(t.Nanosecond()/1000*1000)))
}

func (m message) stringMap(n protowire.Number, v map[string]string) message {
	for _, key := range slices.Sorted(maps.Keys(v)) {
		m = m.bytes(n, message{}.string(1, key).string(2, v[key]))
	}
	return m
}

// envelope returns the body of a response that contains object.
func envelope(t typeMeta, object message) []byte {
	return message(protobufMagic).bytes(1, message{}.string(1, t.APIVersion).string(2, t.Kind)).
		bytes(2, object).string(3, "").string(4, "")
}

// marshalProtobuf returns the same bytes as Kubernetes, which also encodes empty fields.
func (l *lease) marshalProtobuf() []byte {
	m, s := &l.Metadata, &l.Spec
	meta := message{}.string(1, m.Name).string(2, m.GenerateName).string(3, m.Namespace).string(4, "").
		string(5, m.UID).string(6, m.ResourceVersion).int(7, 0).time(8, m.CreationTimestamp).
		stringMap(11, m.Labels).stringMap(12, m.Annotations)
	for _, o := range m.OwnerReferences {
		meta = meta.bytes(13, message{}.string(1, o.Kind).string(3, o.Name).string(4, o.UID).string(5, o.APIVersion).
			optionalBool(6, o.Controller).optionalBool(7, o.BlockOwnerDeletion))
	}
	spec := message{}.string(1, s.HolderIdentity).int(2, int64(s.LeaseDurationSeconds)).
		time(3, s.AcquireTime.Time).time(4, s.RenewTime.Time).int(5, int64(s.LeaseTransitions))
	return envelope(l.typeMeta, message{}.bytes(1, meta).bytes(2, spec))
}

func (s *statusError) marshalProtobuf() []byte {
	m := message{}.bytes(1, message{}.string(1, "").string(2, "").string(3, "")).
		string(2, s.Status).string(3, s.Message).string(4, s.Reason)
	if d := s.Details; d != nil {
		details := message{}.string(1, d.Name).string(2, d.Group).string(3, d.Kind)
		for _, c := range d.Causes {
			details = details.bytes(4, message{}.string(1, c.Reason).string(2, c.Message).string(3, c.Field))
		}
		m = m.bytes(5, details.int(5, d.RetryAfterSeconds).string(6, ""))
	}
	return envelope(s.typeMeta, m.int(6, int64(s.Code)))
}

// A schema maps the field numbers of a message to their decoders.
type schema map[protowire.Number]fieldDecoder

// A fieldDecoder stores one occurrence of a field. Exactly one function is set, which determines
// the field's wire type.
type fieldDecoder struct {
	varint func(uint64)
	bytes  func([]byte) error
}

// decode decodes a message. It skips unknown fields, because clients encode every field of their
// Kubernetes version, even if it is empty.
func (s schema) decode(data []byte) error {
	for len(data) > 0 {
		number, wireType, tagLen := protowire.ConsumeTag(data)
		if tagLen < 0 {
			return protowire.ParseError(tagLen)
		}
		data = data[tagLen:]
		// Kubernetes has no groups, and skipping one would recurse.
		if wireType == protowire.StartGroupType {
			return fmt.Errorf("field %d: groups are not supported", number)
		}
		size := protowire.ConsumeFieldValue(number, wireType, data)
		if size < 0 {
			return fmt.Errorf("field %d: %w", number, protowire.ParseError(size))
		}
		switch field, known := s[number]; {
		case !known:
		case wireType == protowire.VarintType && field.varint != nil:
			v, _ := protowire.ConsumeVarint(data)
			field.varint(v)
		case wireType == protowire.BytesType && field.bytes != nil:
			v, _ := protowire.ConsumeBytes(data)
			if err := field.bytes(v); err != nil {
				return fmt.Errorf("field %d: %w", number, err)
			}
		default:
			return fmt.Errorf("field %d: unexpected wire type %d", number, wireType)
		}
		data = data[size:]
	}
	return nil
}

func messageField(s schema) fieldDecoder { return fieldDecoder{bytes: s.decode} }

func intField[T int32 | int64](p *T) fieldDecoder {
	return fieldDecoder{varint: func(v uint64) { *p = T(v) }}
}

func boolField(p **bool) fieldDecoder {
	return fieldDecoder{varint: func(v uint64) { *p = new(v != 0) }}
}

func stringField(p *string) fieldDecoder {
	return fieldDecoder{bytes: func(v []byte) error {
		if !utf8.Valid(v) {
			return errors.New("invalid UTF-8")
		}
		*p = string(v)
		return nil
	}}
}

func timeField(p *time.Time) fieldDecoder {
	return fieldDecoder{bytes: func(v []byte) error {
		if len(v) == 0 {
			*p = time.Time{}
			return nil
		}
		var seconds int64
		var nanos int32
		if err := (schema{1: intField(&seconds), 2: intField(&nanos)}).decode(v); err != nil {
			return err
		}
		*p = time.Unix(seconds, int64(nanos)).UTC().Truncate(time.Microsecond)
		if !isValidTime(*p) {
			return errors.New("time is out of range")
		}
		return nil
	}}
}

func stringMapField(p *map[string]string) fieldDecoder {
	return fieldDecoder{bytes: func(v []byte) error {
		var key, value string
		if err := (schema{1: stringField(&key), 2: stringField(&value)}).decode(v); err != nil {
			return err
		}
		if *p == nil {
			*p = map[string]string{}
		}
		(*p)[key] = value
		return nil
	}}
}

// repeatedField appends one element to *p for each occurrence of a length-delimited field.
func repeatedField[T any](p *[]T, element func(*T) fieldDecoder) fieldDecoder {
	return fieldDecoder{bytes: func(v []byte) error {
		var e T
		if err := element(&e).bytes(v); err != nil {
			return err
		}
		*p = append(*p, e)
		return nil
	}}
}

func ownerReferenceField(o *ownerReference) fieldDecoder {
	return messageField(schema{
		1: stringField(&o.Kind), 3: stringField(&o.Name), 4: stringField(&o.UID), 5: stringField(&o.APIVersion),
		6: boolField(&o.Controller), 7: boolField(&o.BlockOwnerDeletion),
	})
}

// unmarshalProtobuf decodes the body of a request into l, which must be empty.
func (l *lease) unmarshalProtobuf(body []byte) error {
	body, ok := bytes.CutPrefix(body, []byte(protobufMagic))
	if !ok {
		return fmt.Errorf("missing prefix %q", protobufMagic)
	}
	var object []byte
	var encoding string
	err := schema{
		1: messageField(schema{1: stringField(&l.APIVersion), 2: stringField(&l.Kind)}),
		2: {bytes: func(v []byte) error { object = v; return nil }},
		3: stringField(&encoding),
	}.decode(body)
	switch {
	case err != nil:
		return err
	case encoding != "":
		return fmt.Errorf("unsupported content encoding %.64q", encoding)
	}
	m, s := &l.Metadata, &l.Spec
	return schema{
		1: messageField(schema{
			1:  stringField(&m.Name),
			2:  stringField(&m.GenerateName),
			3:  stringField(&m.Namespace),
			5:  stringField(&m.UID),
			6:  stringField(&m.ResourceVersion),
			8:  timeField(&m.CreationTimestamp),
			11: stringMapField(&m.Labels),
			12: stringMapField(&m.Annotations),
			13: repeatedField(&m.OwnerReferences, ownerReferenceField),
			14: repeatedField(&m.Finalizers, stringField),
		}),
		2: messageField(schema{
			1: stringField(&s.HolderIdentity),
			2: intField(&s.LeaseDurationSeconds),
			3: timeField(&s.AcquireTime.Time),
			4: timeField(&s.RenewTime.Time),
			5: intField(&s.LeaseTransitions),
			6: stringField(&s.Strategy),
			7: stringField(&s.PreferredHolder),
		}),
	}.decode(object)
}
