package httpapi

// Routes returns the method and path of each route.
func Routes() (endpoints []string) {
	for _, r := range routes {
		endpoints = append(endpoints, r.method+" "+r.path)
	}
	return endpoints
}

// RoutePattern returns the path pattern of the route that matches a request, or "" if no route
// matches.
func RoutePattern(method, escapedPath string) string {
	if r, _, _ := findRoute(method, escapedPath); r != nil {
		return r.path
	}
	return ""
}
