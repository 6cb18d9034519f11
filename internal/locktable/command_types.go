package locktable

// kind identifies the type of an encoded command. It is the second byte of the encoding and is
// stored in the log, so a number must never be reused. Each kind is declared next to the methods
// of its command.
type kind uint8

// commandType describes one kind of command.
type commandType struct {
	// version is the cluster version that the command requires.
	version uint64
	// decodeTarget returns the value to decode the command into.
	decodeTarget func(d *decoder) decodable
}

// commandTypes describes every kind of command, in numeric order. The frequent commands are decoded
// into a field of the decoder, so that Apply does not allocate for them.
var commandTypes = [...]commandType{
	kindOpen:               {VersionFirst, newCommand[Open]},
	kindClose:              {VersionFirst, newCommand[Close]},
	kindExpire:             {VersionFirst, newCommand[Expire]},
	kindTick:               {VersionFirst, func(d *decoder) decodable { return &d.tick }},
	kindIncarnate:          {VersionFirst, newCommand[Incarnate]},
	kindAcquire:            {VersionFirst, func(d *decoder) decodable { return lazy(&d.acquire) }},
	kindRelease:            {VersionFirst, func(d *decoder) decodable { return lazy(&d.release) }},
	kindCancel:             {VersionFirst, func(d *decoder) decodable { return lazy(&d.cancel) }},
	kindSetValue:           {VersionFirst, newCommand[SetValue]},
	kindRenewLease:         {VersionFirst, newCommand[RenewLease]},
	kindReleaseLease:       {VersionFirst, newCommand[ReleaseLease]},
	kindTakeLease:          {VersionFirst, newCommand[TakeLease]},
	kindUpgrade:            {VersionFirst, newCommand[Upgrade]},
	kindExpireWaiters:      {VersionFirst, func(*decoder) decodable { return &Expire{Waiters: true} }},
	kindAcquireWithOptions: {VersionBreak, func(d *decoder) decodable { return acquireWithOptions{lazy(&d.acquire)} }},
	kindBreak:              {VersionBreak, newCommand[Break]},
	kindEndBroken:          {VersionBreak, newCommand[EndBroken]},
	kindNominate:           {VersionBreak, newCommand[Nominate]},
	kindReady:              {VersionBreak, newCommand[Ready]},
	kindSetSlots:           {VersionBreak, newCommand[SetSlots]},
	kindWithAccount:        {}, // a prefix, not a command
	kindAcquireWithMinHold: {VersionMinHold, func(d *decoder) decodable {
		return acquireWithMinHold{lazy(&d.acquire)}
	}},
	kindEndEmbargo:     {VersionMinHold, newCommand[EndEmbargo]},
	kindUpdateKeys:     {VersionKeys, newCommand[UpdateKeys]},
	kindDelayedRelease: {VersionKeys, func(*decoder) decodable { return delayedRelease{new(ReleaseLease)} }},
	kindGuardedKeys:    {VersionKeyGuard, func(d *decoder) decodable { return guardedKeys{lazy(&d.keys)} }},
	kindRaiseTokens:    {VersionKeyGuard, newCommand[RaiseTokens]},
	kindWithOptions:    {}, // a prefix, not a command
	kindForgetJob:      {VersionJobs, newCommand[ForgetJob]},
	kindSetPool:        {VersionPools, newCommand[SetPool]},
}

// newCommand allocates a command of type T.
func newCommand[T any, P interface {
	*T
	decodable
}](*decoder) decodable {
	return P(new(T))
}

// lazy returns *p, and first allocates it if it is nil.
func lazy[T any](p **T) *T {
	if *p == nil {
		*p = new(T)
	}
	return *p
}

// RequiredVersion returns the cluster version that cmd requires.
func RequiredVersion(cmd Command) uint64 {
	version := commandTypes[cmd.kind()].version
	if isShortTTL(requestedLeaseTTL(cmd)) {
		version = max(version, VersionKeys)
	}
	if cmd.header().Options != nil {
		version = max(version, optionsVersion(cmd))
	}
	if cmd.header().For != nil {
		return max(version, VersionAccounts)
	}
	return version
}
