package httpapi

import (
	_ "embed"
	"encoding/json"
)

//go:embed openapi.json
var openAPIDocument []byte

// getOpenAPI serves the OpenAPI document. Like the files of the web UI, it ignores parameters.
func (a *API) getOpenAPI(*request) (*response, error) {
	return jsonResponse(json.RawMessage(openAPIDocument))
}
