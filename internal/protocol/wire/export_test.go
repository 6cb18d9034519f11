package wire

import "reflect"

// Frequent is a message, or Metadata, with hand-written methods.
type Frequent = frequent

// EncodeBothWays encodes m with its own method and with go-msgpack.
func EncodeBothWays(m Frequent) (own, library []byte, err error) {
	library, err = marshal(nil, m)
	return m.appendTo(nil), library, err
}

// DecodeBothWays decodes body into the zero values own and library, with their own method and with
// go-msgpack. It returns a *FormatError if body is invalid.
func DecodeBothWays(body []byte, own, library Frequent) error {
	s := newSchema(reflect.TypeOf(own).Elem(), "")
	if err := s.validate(body, "body"); err != nil {
		return err
	}
	own.decodeFrom(body)
	return unmarshal(body, s, library)
}
