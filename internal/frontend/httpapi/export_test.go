package httpapi

// Routes returns the method and path of each route.
func Routes() (all []string) {
	for _, r := range routes {
		all = append(all, r.method+" "+r.path)
	}
	return all
}

// Find returns the path pattern of the route that matches a request, or "" if none does.
func Find(method, escaped string) string {
	if r, _, _ := findRoute(method, escaped); r != nil {
		return r.path
	}
	return ""
}
