// Package audit writes records as lines of JSON, without ever holding up who has them.
package audit
