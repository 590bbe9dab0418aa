package wire

// ModuleGet asks for a resolver module, a configuration, or a manifest of both, by its hash: 32 bytes.
type ModuleGet struct{ SHA256 [32]byte }

// AppendTo implements Message.
func (m *ModuleGet) AppendTo(dst []byte) []byte { return append(dst, m.SHA256[:]...) }

// ModuleReply answers ModuleGet: u8 flags (1 found), bytes module.
type ModuleReply struct {
	Found  bool
	Module []byte
}

// AppendTo implements Message.
func (m *ModuleReply) AppendTo(dst []byte) []byte {
	return AppendBytes(AppendFlags(dst, m.Found), m.Module)
}

// ModulePut sends a resolver module and its configuration: bytes module, bytes config. The node
// replies after compiling the module, or with the compile error. It is idempotent.
type ModulePut struct{ Module, Config []byte }

// AppendTo implements Message.
func (m *ModulePut) AppendTo(dst []byte) []byte {
	return AppendBytes(AppendBytes(dst, m.Module), m.Config)
}

// Act is an action on a keyspace's resolver. Values must never be reused.
type Act uint8

// Values of [Act]. Done refers to the field of ResolverActReply.
const (
	// ActRelease lifts the quarantine of the active version. Done reports whether it was quarantined.
	ActRelease Act = iota + 1
	// ActShadow runs a candidate alongside the active version. Done is always true.
	ActShadow
	// ActShadowStop stops the shadow run. Done reports whether there was one.
	ActShadowStop
	// ActShadowReport requests the JSON report of the shadow run. Done reports whether there is one.
	ActShadowReport
)

// ResolverAct requests an action on a resolver version: u8 act, bytes keyspace, 32 bytes hash. It
// is idempotent.
type ResolverAct struct {
	Act      Act
	Keyspace string
	SHA256   [32]byte
}

// AppendTo implements Message.
func (m *ResolverAct) AppendTo(dst []byte) []byte {
	return append(AppendBytes(append(dst, byte(m.Act)), m.Keyspace), m.SHA256[:]...)
}

// ResolverActReply answers ResolverAct: u8 flags (1 done), bytes report.
type ResolverActReply struct {
	Done   bool
	Report []byte
}

// AppendTo implements Message.
func (m *ResolverActReply) AppendTo(dst []byte) []byte {
	return AppendBytes(AppendFlags(dst, m.Done), m.Report)
}

// Kind implements Message.
func (*ModuleGet) Kind() Kind        { return KindModuleGet }
func (*ModuleReply) Kind() Kind      { return KindModuleReply }
func (*ModulePut) Kind() Kind        { return KindModulePut }
func (*ResolverAct) Kind() Kind      { return KindResolverAct }
func (*ResolverActReply) Kind() Kind { return KindResolverActReply }

func (d *Decoder) moduleGet() *ModuleGet {
	m := &ModuleGet{}
	copy(m.SHA256[:], d.Take(32))
	return m
}

func (d *Decoder) resolverAct() *ResolverAct {
	m := &ResolverAct{}
	if act := d.Take(1); act != nil {
		m.Act = Act(act[0])
	}
	m.Keyspace = d.String()
	copy(m.SHA256[:], d.Take(32))
	return m
}
