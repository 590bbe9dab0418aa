package mutants

// The guarantees that mutants break, as they are named in violations.
const (
	lost      = "acknowledged writes are not lost"
	returns   = "superseded values do not reappear"
	equal     = "replicas become equal"
	unique    = "a dot stands for one value"
	hints     = "hints are delivered"
	strict    = "strict reads see strict writes"
	dropped   = "dropped keyspaces leave no data"
	expired   = "expired contexts are refused"
	accepted  = "contexts are accepted until they expire"
	collected = "garbage is collected"
	fresh     = "reads see acknowledged writes while a quorum of primaries can be reached"
)

// The beginnings of Edit.Func for the coordinator, and for the packages with its steps.
const (
	coordinator = "node/replication/coordinator."
	steps       = "node/replication/coordinator/internal/"
)

// The beginnings of Edit.Func for the merges. A mutant of frozen rules needs a drill in an earlier storage format.
const (
	replay = "node/merging/replay."
	fork   = "node/merging/replay/internal/fork."
	frozen = "node/merging/replay/internal/frozen."
)

// Code that several edits share.
const (
	// liveContext declares c, the smallest context that covers the live dots.
	liveContext = "var c Context; for _, r := range live { c = c.With(Dot{r.Actor, r.To}) }; "
	// overwrite replaces the replica t on node with o instead of joining it, by the messages of garbage
	// collection. It declares err.
	overwrite = "check, err := call[*wire.SettleCheckReply](r, node, &wire.SettleCheck{KeyspaceID: t.KeyspaceID, Keys: [][]byte{t.Key}}); " +
		"if err == nil { item := wire.SettleItem{Key: t.Key, Agreed: check.Copies[0].Hash, Object: causal.AppendObject(nil, o)}; " +
		"_, err = call[*wire.SettleApplyReply](r, node, &wire.SettleApply{KeyspaceID: t.KeyspaceID, Items: []wire.SettleItem{item}}) }"
	// selectKey makes the index entry e a candidate for garbage collection.
	selectKey = "return fn(candidate{id: id, key: e.Key, hash: e.Hash, deleted: e.Flags&store.EntryDeleted != 0})"
)

func causality() []Mutant {
	return []Mutant{
		guarded("join-keeps-newest", "a join keeps the newest sibling only", lost,
			before("node/model/causal.Object.Join", "maximalByLabel", "return Object{Context: o.Context.Join(p.Context), Versions: maximalByLabel(all)}.Last()")),
		guarded("join-drops-context", "a join drops the context of the other side", returns,
			before("node/model/causal.Object.Join", "maximalByLabel", liveContext+"return Object{Context: o.Context.Join(c), Versions: maximalByLabel(all)}")),
		guarded("join-local-wins", "a join keeps local versions that the other side has superseded", returns,
			after("node/model/causal.Object.Join", "Intersect", "live = ol.Union(pl.Unseen(o.Context))")),
		guarded("join-union", "a join keeps the dots of both, superseded or not", returns,
			after("node/model/causal.Object.Join", "Intersect", "live = ol.Union(pl)")),
		guarded("join-intersects", "a join keeps only versions that are live on both sides", lost,
			after("node/model/causal.Object.Join", "Intersect", "live = ol.Intersect(pl)")),
		guarded("tombstone-context-lost", "a join that yields a tombstone discards the key's context", returns,
			before("node/model/causal.Object.Join", "maximalByLabel", liveContext+"if s := maximalByLabel(all); len(s) == 1 && s[0].Deleted { return Object{Context: c, Versions: s} }")),
		guarded("context-cut", "contexts with more than three actors are pruned", returns,
			before("node/model/causal.Object.Join", "maximalByLabel", "if c := o.Context.Join(p.Context); len(c) > 3 { return Object{Context: c, Versions: maximalByLabel(all)}.Prune(nil) }")),
		guarded("own-context-cut", "a write prunes actors without live versions from the context", returns,
			before("node/model/causal.Object.PutOver", "withPastFrom", "return Object{Context: ctx.With(d), Versions: kept}.Prune([]Actor{own}), d")),
	}
}

func ancestry() []Mutant {
	return []Mutant{
		drilled("written-on-one-of-two-before-resolver", "history-without-singles", "a version's history omits the single dots that its writer had seen", returns,
			before("node/model/causal.Object.PutWithHistory", "replacementWeight", "seen.Dots = nil")),
		guarded("past-not-sent", "past versions are not replicated", equal,
			before("node/model/causal.Object.withPastFrom", "", "sources = sources[:min(len(sources), 1)]")),
		drilled("fork-without-log", "past-forgotten", "superseded versions are not kept as ancestors", returns,
			before("node/model/causal.Object.withPastFrom", "", "return o")),
		guarded("past-by-arrival", "a replica keeps the past versions that arrived first", equal,
			before("node/model/causal.Object.pastAmong", "joinPastCopies", "all = all[:min(len(all), 2)]")),
		drilled("written-twice-on-one-of-two-before-resolver", "token-drops-singles", "a token forgets superseded single dots, and merges do not restore them from past versions", returns,
			always("node/model/causal.Basis.After", "maxSingleDotRanges"),
			never(fork+"History.Complete", "SubsetOf#1")),
	}
}

func writes() []Mutant {
	return []Mutant{
		guarded("blind-write-covers", "a write without a context supersedes the stored versions", lost,
			always("node/replication/replica.Replica.mint", "PolicyLWW#1")),
		guarded("token-ignored", "a write does not supersede what its context covers", returns,
			before("node/replication/replica.Replica.mint", "PolicyLWW#1", "seen = causal.Basis{}")),
		drilled("token-of-a-write", "token-claims-all", "the token of a write covers siblings that the writer never saw", lost,
			before("node/replication/replica.Replica.mint", "evicted", "out.Seen = causal.Basis{Context: o.Context}")),
		guarded("delete-removes", "a delete removes the record and leaves no tombstone", returns,
			after("node/replication/replica.Replica.joinUpdate", "Join", "if v := rec.Object.Versions; len(v) == 1 && v[0].Deleted { return store.Record{}, nil }"),
			before("node/replication/replica.Replica.mint", "evicted", "if w.Value.Deleted && len(o.Versions) == 1 { return store.Record{}, nil }")),
		guarded("dot-taken-twice", "a disk always uses the same actor, so a recreated record reuses dots", unique,
			before("node/storage/disk.IdentityStore.NewActor", "return#-1", "a.Seq = 1")),
		guarded("context-without-dot", "a replica joins an object's context but not its versions", lost,
			before("node/replication/replica.Replica.joinUpdate", "Join", "o = causal.Object{Context: o.Context}")),
		guarded("apply-overwrites", "a replica overwrites its object instead of joining", lost,
			after("node/replication/replica.Replica.joinUpdate", "Join", "rec.Object = o")),
		drilled("skewed-writers-leave-a-winner", "lww-supersedes-unseen", "an lww write supersedes versions whose timestamps it does not know", lost,
			before("node/replication/replica.Replica.mint", "TimeMs", "seen.Context = seen.Context.Join(w.Seen.Context)")),
		drilled("all-clocks-were-ahead", "future-timestamp-inherited", "writes over a timestamp in the future are not ordered by time", lost,
			always(steps+"direct.Writer.futureTimestampRetry", "ClockConfirmed")),
		drilled("slow-clock-overwrites", "lww-fetches-nothing", "an lww write does not fetch the versions of its context", lost,
			before(steps+"learn.Learner.CatchUp", "", "return")),
		drilled("slow-clock-overwrites", "lww-batch-fetches-nothing", "an lww write in a batch does not fetch the versions of its context", lost,
			before(coordinator+"batchWriter.withCurrentCopies", "", "return writes")),
		drilled("clock-was-years-ahead", "own-clock-stamps", "a write gets its timestamp from a clock that most others contradict", lost,
			before("node/model/clock.Clock.Timestamp", "extrapolate#2", "return own")),
		guarded("lww-by-arrival", "lww orders writes by arrival instead of timestamp", equal,
			before("node/replication/replica.Replica.joinUpdate", "Last", "if len(o.Versions) > 0 { rec.Object.Versions = o.Versions }")),
		guarded("stale-view", "the key of the merge cache omits the siblings", lost,
			before("node/merging/conflict.mergeKey", "versions", "return mergeID(h.Sum(nil))")),
		guarded("merge-drops-labels", "every write collapses siblings and keeps only one of their dots", lost,
			before("node/model/causal.Object.Collapse", "historyOf", "label = Dots{{label[0].Actor, label[0].From, label[0].From}}; live = label"),
			never("node/replication/replica.Replica.collapseIfFull", "MaxSiblings")),
		drilled("read-siblings-are-replaced", "merge-takes-dot", "every write collapses siblings under a new dot", returns,
			after("node/replication/replica.Replica.mint", "Remembers", "if merged != nil && len(o.Versions) == 1 && o.Versions[0].Label.Count() > 1 { o, _ = o.PutOver(causal.Basis{Context: o.Context}, own, o.Versions[0].Value) }"),
			never("node/replication/replica.Replica.collapseIfFull", "MaxSiblings")),
	}
}

func quorums() []Mutant {
	return []Mutant{
		drilled("strict-read-sees-strict-write", "read-needs-one-less", "a read answers after R-1 replicas", lost,
			before("node/replication/coordinator/internal/plan.Plan.ReadQuorum", "LocalR", "q.Need = max(q.Need-1, 1)")),
		guarded("quick-read-differs", "a read assumes that all replies equal the first", lost,
			before("node/replication/coordinator/internal/replicas.quorumRead.addReply", "", "if r.replicas[0].replied { m = &wire.ReadReply{Hash: r.replicas[0].hash} }")),
		drilled("write-without-quorum", "write-needs-one-less", "a write is acknowledged after W-1 replicas", lost,
			before("node/replication/coordinator/internal/plan.Plan.WriteQuorum", "LocalW", "q.Need--")),
		drilled("write-without-quorum", "answer-without-quorum", "a write is acknowledged at its deadline without a quorum", lost,
			before("node/replication/coordinator/internal/replicas.Write.decide", "quorumError", "return true, nil")),
		guarded("hash-counts", "a read counts a replica whose hash differs before its object has arrived", lost,
			never("node/replication/coordinator/internal/replicas.quorumRead.countReplies", "hasObject")),
		drilled("write-without-quorum", "failure-counts", "a replica's error counts as an acknowledgement", lost,
			before("node/replication/coordinator/internal/replicas.Write.onReply", "Fail", "w.tracker.Ack(node)")),
		drilled("replica-lacks-past", "refused-partial-counts", "a replica that has refused a partial object counts as an acknowledgement", lost,
			before("node/replication/coordinator/internal/replicas.Write.onReply", "AskAgain", "w.tracker.Ack(node); return")),
		guarded("no-replication", "the coordinator acknowledges a write without replicating it", lost,
			before("node/replication/coordinator/internal/replicas.Write.Start", "AskAll", "w.setResult(nil); w.mu.Unlock(); return")),
		drilled("hint-holders-lose-power", "hint-not-stored", "a fallback acknowledges a write and keeps no hint", lost,
			before("node/replication/replica.Replica.serveApply", "apply", `if m.HintFor != "" { return &wire.Ack{}, nil }`)),
		drilled("write-is-handed-on", "write-not-claimed", "a forwarded write is applied by every node that receives it", returns,
			never(steps+"forward.Forwarder.HandleClaim", "Take")),
		drilled("strict-read-beside-fallbacks", "strict-read-counts-fallbacks", "a read with sloppy=false counts fallbacks", strict,
			before("node/model/quorum.Tracker.Progress", "Done", "if t.plan.Read { fallbacks = t.ackedOutside(t.allPrimaries()) }")),
		drilled("cut-zones-see-writes", "fallback-counts-early", "a fallback counts although enough primaries may still reply", fresh,
			after("node/model/quorum.Tracker.weakest", "isAwaited", "vacant = s.Need")),
		drilled("unsure-node-is-read", "unsure-counts", "a read counts a recovering node", strict,
			before("node/replication/coordinator/internal/replicas.quorumRead.countReplies", "Exclude", "r.tracker.Ack(from.Node)")),
		guarded("expired-token-taken", "an expired context is accepted", expired,
			before(steps+"tokens.Sealer.Decode", "return#-1", "t.Expired = false")),
		drilled("one-clock-is-wrong", "own-clock-judges", "each node computes the age of a context by its own clock", accepted,
			never("node/model/clock.Clock.Now", "r")),
		guarded("lost-reported-refused", "a write that may be stored is reported as refused", returns,
			after("node/replication/coordinator/internal/replicas.Write.decide", "quorumError", "return true, e")),
	}
}

func repairs() []Mutant {
	return []Mutant{
		guarded("hint-removed-unacked", "a hint is deleted before its primary acknowledges it", lost,
			always("node/replication/repair.handoff.deliver", "err")),
		guarded("hint-removed-unsent", "hints are removed and not delivered", lost,
			before("node/replication/repair.handoff.send", "", "return nil")),
		drilled("hint-grows-on-its-way", "hint-removed-grown", "a hint is deleted although it changed during delivery", lost,
			never("node/storage/store.Store.deleteHint", "Hash")),
		drilled("hints-for-two-primaries", "hint-of-another", "the handoff to one primary deletes the hints for another", lost,
			after("node/storage/store.Store.DeleteHints", "exit", `if len(all) > 0 { var other []HintContent; if err := s.ScanHints("", func(h Hint) bool { other = append(other, HintContent{h.Ref, h.Record.Object.Hash()}); return true }); err == nil { all = other } }`)),
		drilled("hint-is-handed-off", "hints-stay", "hints are never delivered", hints,
			always("node/replication/repair.handoff.chooseAction", "Count")),
		guarded("hint-overwrites", "a hint replaces the copy of its primary", lost,
			before("node/replication/repair.Repairer.apply", "", overwrite+"; return err")),
		guarded("repair-overwrites", "read repair overwrites a replica instead of joining", lost,
			instead("node/replication/repair.Repairer.repairOne", "send", "t, o := c.target, c.object; err = func() error { "+overwrite+"; return err }()")),
		guarded("entropy-off", "replicas are never compared", equal,
			before("node/replication/repair.Repairer.compareWith", "", "return nil")),
		drilled("exchange-carries-delete", "entropy-skips-tombstones", "keys that one side has deleted are left out of exchanges", equal,
			after("node/replication/replica.Replica.Objects", "Get", "if o := rec.Object; len(o.Versions) == 1 && o.Versions[0].Deleted { rec.Object = causal.Object{} }")),
		guarded("entropy-overwrites", "an exchange replaces the copies that differ", lost,
			after("node/replication/replica.Replica.joinAll", "joinMutation", "joins[len(joins)-1].Update = func(rec store.Record) (store.Record, error) { return store.Record{Object: o, Own: rec.Own}, nil }")),
		guarded("tree-without-deletes", "a delete does not reach the hash tree", equal,
			before("node/storage/store.Store.putReplica", "newRecordDelta", "if c.to.raw != nil && c.to.flags&EntryDeleted != 0 { treeChange, d.indexChanged, d.changedLists = merkle.Digest{}, false, 0 }")),
		guarded("repair-covers", "read repair sends the joined context with only the newest version", lost,
			before("node/replication/coordinator/internal/replicas.quorumRead.repair", "Hash", "o = o.Last()")),
	}
}

func disks() []Mutant {
	return []Mutant{
		guarded("fsync-dropped", "a write is acknowledged before it is on the disk", lost,
			before("node/storage/store/internal/journal.segmentFile.appendGroup", "SyncData", "return nil")),
		drilled("hint-holders-lose-power", "hint-not-durable", "a hint is acknowledged before it is on the disk", lost,
			before("node/replication/replica.Replica.apply", "checkSpace", `if hintFor != "" { d = store.Buffered }`)),
		guarded("hot-copy-stays", "a write does not update the record cache", lost,
			after("node/storage/store/internal/recordcache.Cache.Set", "changes", "if s.find(key, sum) != nil { return }")),
		guarded("summary-misses-sibling", "a replica keeps its summary when it gets a sibling", lost,
			before("node/storage/store.summarizer.set", "", "if t.byKey[keyHash].context != 0 && m.context == 0 && !m.isZero() { return }")),
		drilled("summaries-run-out", "unsummarized-key-is-new", "a key without a summary counts as new although some replicas have none", lost,
			always("node/storage/store.Store.readSummary", "complete")),
		drilled("wiped-disk-writes", "identity-kept", "a wiped disk keeps its identity and reuses dots", unique,
			after("node/storage/disk.IdentityStore.newIdentity", "Incarnation", "f.Boot = mutant.NextBoot(); f.Node = causal.NodeID{}; copy(f.Node[:], id.dir)"),
			after("node/storage/disk.IdentityStore.NewActor", "Incarnation", "a.Seq = 1")),
	}
}

// restarts returns mutants of the recovery after a restart.
func restarts() []Mutant {
	return []Mutant{
		drilled("buffered-end-is-lost", "incarnation-kept", "a disk keeps its incarnation after an unclean shutdown", lost,
			before("node/storage/disk.Boot", "step#2", "step = 0")),
		drilled("unsure-node-is-restarted", "doubt-forgotten", "a graceful restart ends crash recovery before anti-entropy has run", strict,
			never("node/storage/disk.VerifyRequests.Stop", "pending"),
			before("node/replication/repair.Repairer.loadRefill", "Store", "p.Active = false")),
		drilled("drop-while-one-is-away", "drop-not-heard-of", "a node removes the data of a keyspace only if it was up during the drop", dropped,
			before("node/storage/store.Store.DropKeyspaces", "", "if s.Identity().Boot > 1 { return nil }")),
	}
}

func garbageCollection() []Mutant {
	return []Mutant{
		drilled("tombstone-behind-conflicts", "pass-has-one-round", "garbage collection starts over after each round", collected,
			before("node/replication/repair.collector.collect", "next#3", "return cursor{}")),
		guarded("reaped-by-age", "garbage collection runs after a second, without the agreement of other members", returns,
			never("node/replication/repair.collector.countTree", "stillValid"),
			before("node/replication/repair.collector.scan", "Age", "if e.Flags&wanted != 0 && gc.opts.Age(e.Changed) > time.Second { "+selectKey+" }"),
			never("node/replication/repair.collector.checkReachable", "Reachable"),
			before("node/replication/repair.collector.fence", "", "return nil, nil"),
			before("node/replication/repair.collector.replacement", "Duration", "break"),
			before("node/replication/repair.callAll", "return", "return replies, nil")),
		drilled("delete-while-one-is-away", "reaped-without-absent", "garbage collection ignores unreachable members", returns,
			never("node/replication/repair.collector.checkReachable", "Reachable"),
			after("node/replication/repair.collector.fence", "Holders", "members = slices.DeleteFunc(members, func(id string) bool { return id != gc.opts.Self && !gc.opts.Members.Reachable(id) })"),
			before("node/replication/repair.collector.settleKeys", "SettleCheck", "primaries = slices.DeleteFunc(slices.Clone(primaries), func(id string) bool { return id != gc.opts.Self && !gc.opts.Members.Reachable(id) })"),
			never("node/replication/repair.collector.settleRound", "RaiseHorizon")),
		drilled("context-is-kept", "writers-pruned", "garbage collection does not wait, and prunes active actors", unique,
			before("node/replication/repair.collector.replacement", "Duration", "if i < len(check.Copies) && check.Copies[i].Hash == c.hash { continue }"),
			never("node/replication/repair.collector.countTree", "stillValid"),
			before("node/replication/repair.collector.scan", "Flags#1", "if gc.opts.Age(e.Changed) > time.Second { "+selectKey+" }"),
			before("node/replication/repair.collector.replacement", "Prune", "writers = nil")),
	}
}

func transfers() []Mutant {
	return []Mutant{
		drilled("old-ring-awaits-transfer", "ring-given-up-early", "an old ring is retired before the transfers have finished", strict,
			after("node/replication/membership.Mover.retireIfDone", "Rings#1", "return m.opts.State.Retire(m.ctx, rings)")),
		drilled("owners-leave", "old-owners-alone", "while a partition moves, requests go to its old owners only", strict,
			before("node/replication/coordinator/internal/plan.Plan.At", "return", "at.List, at.moving = p.View.Previous().PreferenceList(partition), nil; at.Owners = min(p.Keyspace.N, len(at.List))")),
		drilled("owners-leave", "new-owners-alone", "while a partition moves, reads need a quorum of its new owners only", strict,
			before("node/replication/coordinator/internal/replicas.Client.startRead", "Duration", "if rule.Sets != nil { rule.Sets = rule.Sets[len(rule.Sets)-1:] }")),
		drilled("owners-leave", "copies-released-unsent", "old owners drop their copies as soon as there is a new ring, without a transfer", lost,
			before("node/replication/repair.Repairer.unownedTrees", "Owners", "list := v.Ring.PreferenceList(id.Partition); return slices.Contains(list[:min(ks.N, len(list))], r.opts.Self)"),
			before("node/replication/repair.Repairer.releaseBranches", "pushToOwner", "continue"),
			after("node/replication/repair.Repairer.antiEntropyPass", "recoverIfRequested", "r.dropUnowned(r.opts.View())")),
		drilled("copies-change", "new-number-alone", "while N changes, requests need a quorum of the new N only", strict,
			after("node/cluster.View.Quorums", "isMoving", "ks.Numbers = nil")),
		drilled("copies-change", "number-given-up-at-once", "the old N is retired as soon as there is a new one", strict,
			after("node/cluster.change.putResized", "Resizing", "k.Numbers = nil")),
	}
}
