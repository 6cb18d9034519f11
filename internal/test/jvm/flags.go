package jvm

// Flags returns flags for the java command. They reduce the processor time of a JVM that runs for
// only a few seconds.
func Flags() []string {
	return []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"}
}

// CompilerFlags returns [Flags] in the form that javac passes on to its JVM.
func CompilerFlags() []string {
	flags := Flags()
	for i, flag := range flags {
		flags[i] = "-J" + flag
	}
	return flags
}
