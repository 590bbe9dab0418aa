package mutants

// damage returns a mutant for each rule of the repair of damaged tables.
func damage() []Mutant {
	const (
		recovery = "node/internal/salvage/recover.go"
		repairer = "node/repair/corruption.go"
	)
	return []Mutant{
		guarded("damage-reads-as-absent", "a key of a damaged table gets no placeholder", lost,
			before(recovery, "r.report.Damaged++", "return nil, nil")),
		guarded("damage-keeps-older-value", "the value below a damaged table is treated as current", lost,
			before(recovery, "entry, err := record.DecodeEntry(rawEntry)", "return true")),
		guarded("damage-costs-the-table", "one bad block discards its whole table", lost,
			before("node/internal/salvage/view.go", "f, err := fs.Open(path)", "return nil, errGap")),
		guarded("damaged-replicas-wait", "two damaged replicas wait for each other", lost,
			before(repairer, "return err != nil && strings.Contains(", "return false")),
		guarded("lost-key-discarded", "a key without an intact copy answers 404", lost,
			before(repairer, "marked, err := m.opts.MarkLost(ref)", "return m.discard(ref)")),
		guarded("lost-key-not-moved", "a key without an intact copy answers 404 after its partition has moved", lost,
			before("node/store/placeholder.go", "added, err := s.overwrite(", "return nil")),
	}
}
