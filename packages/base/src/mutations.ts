/**
 * Known bugs that the simulator can switch on, to prove that it would catch them. Each has a name
 * here, an `isMutated(name)` where the bug would be, and a row in
 * `packages/simulation/MUTATIONS.md`: a seed that fails with the bug and passes
 * without it.
 *
 * The released bundle (scripts/bundle.mjs) leaves this module out: there `isMutated` is always
 * false.
 */
export type Mutation =
  | 'aborted-keys-count'
  | 'aborted-offsets-count'
  | 'absent-is-deleted'
  | 'answers-overtake'
  | 'any-proof-is-taken'
  | 'any-replica-calls-lost'
  | 'assignment-unwritten'
  | 'backup-lacks-tombstones'
  | 'callers-prove-nothing'
  | 'cancel-drops-copies'
  | 'clean-mark-stays'
  | 'commit-has-old-epoch'
  | 'compacted-ends-dropped'
  | 'compacted-file-unsynced'
  | 'compaction-passes-point'
  | 'controllers-only-from-settings'
  | 'cut-follower-leaves'
  | 'cut-log-leads'
  | 'damage-is-torn-tail'
  | 'damage-reads-as-end'
  | 'degraded-broker-leads'
  | 'degraded-controller-stays'
  | 'degraded-ignores-minimums'
  | 'degraded-leaves-one-copy'
  | 'degraded-leaves-unaware'
  | 'degraded-never-rejoins'
  | 'fencings-forgotten'
  | 'judged-without-past'
  | 'judged-without-peers'
  | 'probation-never-grows'
  | 'restarts-count-as-fencings'
  | 'several-brokers-degraded'
  | 'slow-broker-returns'
  | 'damage-unreported'
  | 'damage-untold'
  | 'damaged-replica-leaves'
  | 'damaged-replica-stays'
  | 'deaf-broker-leads'
  | 'deleted-directories-stay'
  | 'deleted-log-is-lost'
  | 'directory-names-collide'
  | 'directory-unsynced'
  | 'eligible-leaders-ignore-racks'
  | 'expiry-ignores-markers'
  | 'failed-write-forgotten'
  | 'failover-ends-sessions'
  | 'failover-forgets-state'
  | 'fenced-before-all-are-heard'
  | 'fenced-replica-elected'
  | 'fetch-epoch-ignored'
  | 'fetch-waits-for-ever'
  | 'fetched-memory-used-again'
  | 'first-elections-forgotten'
  | 'follower-omits-aborts'
  | 'follower-reports-unsynced'
  | 'follower-says-out-of-range'
  | 'follower-serves-uncommitted'
  | 'followers-delete-alone'
  | 'frozen-takes-progress'
  | 'frozen-takes-writes'
  | 'gap-untold'
  | 'hand-back-at-once'
  | 'heartbeats-unconfirmed'
  | 'hung-disk-looks-healthy'
  | 'impossible-messages-are-taken'
  | 'internal-topic-too-small'
  | 'keys-cut-short'
  | 'late-end-ends-next'
  | 'late-grant-applied'
  | 'leader-ignores-racks'
  | 'moment-before-copy'
  | 'move-ignores-racks'
  | 'preferred-racks-ignored'
  | 'records-before-schemas'
  | 'rewind-skipped'
  | 'stranded-unsaved'
  | 'torn-transaction-unsaved'
  | 'vacant-vote-forgotten'
  | 'former-leader-removed'
  | 'leader-removed-unasked'
  | 'late-change-lands'
  | 'late-marker-ends-next'
  | 'late-timers-stay-late'
  | 'leads-before-first-commit'
  | 'learner-refuses-vote'
  | 'lease-has-no-end'
  | 'lease-proves-rights'
  | 'any-epoch-confirmed'
  | 'confirmations-never-expire'
  | 'confirmed-before-request'
  | 'eligible-leaders-unasked'
  | 'joining-replica-unasked'
  | 'extended-lease-takes-any-acks'
  | 'later-epoch-ignored'
  | 'lone-leader-extends-lease'
  | 'one-follower-extends-lease'
  | 'unclean-lease-extended'
  | 'listed-is-moved'
  | 'loaded-transactions-forgotten'
  | 'local-retention-before-upload'
  | 'log-end-behind-marker'
  | 'long-names-as-they-are'
  | 'longer-logs-out-of-sync'
  | 'lost-learner-stays'
  | 'markers-before-decision'
  | 'member-epoch-ignored'
  | 'missing-segment-passes'
  | 'moved-broker-gets-hand-back'
  | 'moved-broker-leads'
  | 'moved-logs-stay'
  | 'mqtt-delivery-unstored'
  | 'mqtt-epochs-ignored'
  | 'mqtt-late-connect-wins'
  | 'mqtt-same-will-ignored'
  | 'mqtt-stall-unnoticed'
  | 'mqtt-outbox-renumbered'
  | 'mqtt-packet-ids-forgotten'
  | 'mqtt-queued-is-sent'
  | 'mqtt-repeats-unlimited'
  | 'mqtt-retained-behind-log'
  | 'mqtt-session-taken-twice'
  | 'mqtt-share-forgets-held'
  | 'mqtt-will-dies-with-broker'
  | 'needed-markers-compacted'
  | 'new-replica-unheard'
  | 'no-check-quorum'
  | 'no-eligible-leaders'
  | 'no-pre-vote'
  | 'nonces-come-again'
  | 'objects-unchecked'
  | 'old-image-deletes'
  | 'old-leader-commits-upload'
  | 'old-password-lingers'
  | 'older-disk-registers'
  | 'older-quorum-passes'
  | 'older-voter-is-heard'
  | 'older-voter-votes-early'
  | 'one-epoch-lookup'
  | 'only-segment-not-read'
  | 'partition-passes-early'
  | 'pending-offsets-ignored'
  | 'pending-shrink-counts'
  | 'pins-ignored'
  | 'points-keep-nothing'
  | 'pre-vote-is-contact'
  | 'producer-id-given-twice'
  | 'producer-id-to-come-taken'
  | 'producer-ids-guessable'
  | 'young-producer-forgotten'
  | 'open-transaction-forgotten'
  | 'lasting-producer-forgotten'
  | 'shed-producer-trusted'
  | 'ages-outlive-truncation'
  | 'producers-expire-by-record-time'
  | 'quorum-among-partitions'
  | 'quorum-counts-unsynced'
  | 'quorum-founded-without-all'
  | 'quorum-reads-by-lease'
  | 'reads-without-lease'
  | 'receipt-record-uncompared'
  | 'recovery-in-one-piece'
  | 'recovery-start-not-durable'
  | 'refusals-unconfirmed'
  | 'registration-leaves-isr'
  | 'remote-aborts-from-local-log'
  | 'removal-keeps-epoch'
  | 'removed-voter-rejoins'
  | 'repair-mixes-any-logs'
  | 'repeat-gets-new-epoch'
  | 'replaced-coordinator-answers'
  | 'quiet-files-trusted'
  | 'quiet-log-leads'
  | 'quiet-log-subscribes'
  | 'quiet-without-deadline'
  | 'reserve-used-up'
  | 'reset-goes-back'
  | 'revocation-answered-early'
  | 'scrub-finds-nothing'
  | 'segments-go-before-known'
  | 'segments-go-before-successor'
  | 'send-numbers-ignored'
  | 'sequences-reset-in-flight'
  | 'session-forgets-epoch'
  | 'share-aborted-jobs-delivered'
  | 'share-anybody-acknowledges'
  | 'share-confirmed-before-stored'
  | 'share-dead-letter-sequence-reused'
  | 'share-delayed-jobs-not-stored'
  | 'share-delays-end-together'
  | 'share-failover-costs-attempt'
  | 'share-lock-timer-forgotten'
  | 'share-renewal-ignored'
  | 'share-retry-overtaken'
  | 'share-stale-writer-accepted'
  | 'short-log-leads'
  | 'short-log-wins'
  | 'snapshot-index-behind'
  | 'starting-broker-denies-topics'
  | 'stored-batches-unchecked'
  | 'stored-epochs-trusted'
  | 'successor-does-not-fence'
  | 'terms-grow-at-will'
  | 'tombstones-wait-for-nobody'
  | 'truncated-to-watermark'
  | 'truncation-untold'
  | 'unconfirmed-leader-admits'
  | 'unconfirmed-leader-appends'
  | 'unconfirmed-leader-confirms'
  | 'unconfirmed-leader-diverges'
  | 'unconfirmed-leader-truncates'
  | 'unfenced-unaware'
  | 'unfinished-records-committed'
  | 'unknown-fields-dropped'
  | 'unknown-groups-are-none'
  | 'unreplicated-marker-counts'
  | 'uploads-pass-stable-offset'
  | 'verified-only-before-append'
  | 'voter-keeps-identity-without-log'
  | 'wiped-voter-loses-vote'
  | 'voter-trusts-shortened-log'
  | 'waiting-init-bumps-epoch'
  | 'watermark-before-truncation'
  | 'watermark-below-min-isr'
  | 'watermark-read-twice'
  | 'watermarks-not-held'
  | 'hidden-jobs-forgotten'
  | 'hidden-offsets-expire'
  | 'hidden-topics-get-no-markers'
  | 'restored-log-trusts-sequences'
  | 'http-keys-forgotten'
  | 'http-leases-ignored'
  | 'http-stale-take-commits'
  | 'journal-failure-ignored'
  | 'journal-not-replayed'
  | 'journal-rewrite-unsynced'
  | 'journal-released-early'
  | 'journal-unsynced'
  | 'journal-before-release'
  | 'journal-file-deleted-early'
  | 'journal-release-ignored'
  | 'tail-acknowledged'
  | 'tail-dropped-without-room'
  | 'tail-unwritten-at-sync'
  | 'young-log-unsynced'
  | 'young-objects-collected';

/** What each bug does. */
export const MUTATIONS: Readonly<Record<Mutation, string>> = {
  'aborted-keys-count':
    'compaction lets an aborted record replace a committed one with the same key',
  'aborted-offsets-count':
    'offsets of an aborted transaction become the committed offsets of the group',
  'absent-is-deleted':
    'directories of topics that are not in the metadata image are removed, as if the topics were deleted',
  'answers-overtake':
    'a connection of the Kafka protocol sends responses as they come, not in the order of the requests',
  'any-proof-is-taken': 'a proof of cluster membership is not checked against the secret',
  'any-replica-calls-lost': 'a replica calls a receipt lost though it is not the current leader',
  'assignment-unwritten': 'a classic member gets an assignment whose record was refused',
  'callers-prove-nothing': 'cluster services answer callers that have not authenticated',
  'cancel-drops-copies': 'a move is cancelled although its old replicas lack acknowledged records',
  'clean-mark-stays': 'the clean-shutdown file is still there when the logs are open',
  'commit-has-old-epoch':
    'a committed offset has the epoch of an earlier record, although markers of a later epoch lie between',
  'compacted-ends-dropped':
    'compaction removes the last batch of a segment if its records are gone',
  'compacted-file-unsynced': 'compaction replaces a segment before the new file is synced',
  'controllers-only-from-settings':
    'a broker does not find the active controller if its own settings do not list it',
  'cut-follower-leaves':
    'a follower with a truncated log leaves the in-sync sets although it has all committed records',
  'cut-log-leads':
    'a replica whose log was truncated by recovery leads, though another in-sync replica may have more',
  'damage-is-torn-tail': 'recovery truncates a log at any invalid batch',
  'damage-reads-as-end': 'reading a damaged batch returns nothing, as at the end of the log',
  'damage-unreported': 'a broker does not report a damaged log to the controller',
  'damage-untold': 'a follower does not tell the leader that data arrived damaged',
  'damaged-replica-leaves':
    'a damaged replica goes offline, though no other replica is sure to have all of its intact records',
  'damaged-replica-stays': 'a damaged replica keeps leading though an intact one could take over',
  'deaf-broker-leads': 'heartbeats count though their broker hears no replies',
  'deleted-directories-stay':
    'directories of topics that were deleted while the broker was down are kept forever',
  'deleted-log-is-lost':
    'a log whose deletion was interrupted counts as lost when its partition comes back',
  'directory-names-collide':
    'topics that differ only in case share a directory on a disk that ignores case',
  'directory-unsynced': 'the directory of a log is not synced after a new segment',
  'eligible-leaders-ignore-racks':
    'the last in-sync replica of a needed rack does not become an eligible leader',
  'expiry-ignores-markers': 'a partition forgets a producer though its last marker is recent',
  'failed-write-forgotten':
    'a log is trusted at the next start though a write or sync of it has failed',
  'failover-ends-sessions':
    'after a failover, the members of a group have only the grace period to find the new coordinator',
  'fenced-before-all-are-heard':
    'a new controller fences missing brokers before it knows which other brokers are alive',
  'fenced-replica-elected':
    'the election among eligible leader replicas does not check that they are alive',
  'fetch-epoch-ignored': 'a leader serves fetches of another leader epoch',
  'fetch-waits-for-ever': 'a consumer keeps waiting for the answer of a leader that is gone',
  'fetched-memory-used-again':
    'records for a client of the Kafka protocol are overwritten while they wait to be sent',
  'first-elections-forgotten':
    'a large topic keeps partitions without a leader if the controller fails while it elects the first ones',
  'follower-reports-unsynced': 'a follower reports records that are not yet synced to its disk',
  'followers-delete-alone':
    'a follower deletes old records by itself, though a group has not read them and the leader keeps them',
  'gap-untold': 'a consumer skips deleted offsets without telling the application',
  'hand-back-at-once': 'a preferred replica leads as soon as it joins the in-sync set',
  'heartbeats-unconfirmed':
    'a controller extends leases without confirming with a majority that it still leads',
  'hung-disk-looks-healthy': 'heartbeats do not report an fsync that hangs',
  'impossible-messages-are-taken': 'messages to the quorum are not validated',
  'internal-topic-too-small': 'an internal topic is created without waiting for enough brokers',
  'keys-cut-short': 'compaction compares only the beginning of the keys',
  'late-end-ends-next': 'a late request to end a transaction ends the next one',
  'late-change-lands':
    'a delayed admin change is carried out after a later change of the same thing',
  'leader-ignores-racks':
    'the high watermark advances with in-sync replicas in fewer racks than min.insync.racks',
  'leader-removed-unasked': 'a move removes a live leader that has not handed over',
  'former-leader-removed': 'a move removes a former leader that does not know of its successor',
  'move-ignores-racks': 'a move may leave a partition in fewer racks than min.insync.racks',
  'preferred-racks-ignored': 'existing partitions do not follow leader.preferred.racks',
  'vacant-vote-forgotten': 'a vote that no node could take at a decommission is lost for good',
  'late-grant-applied':
    'a delayed copy of a change of rights is applied again, after later changes',
  'late-marker-ends-next':
    'a marker of an earlier epoch clears the open transaction of its producer',
  'late-timers-stay-late':
    'after a time without a lease, the timers of classic groups never fall due',
  'leads-before-first-commit':
    'a leader of the quorum answers before it has committed an entry of its term',
  'learner-refuses-vote': 'a new voter does not vote until it has heard of its promotion',
  'lease-has-no-end':
    'a member of a group reads on though the coordinator has been silent for too long',
  'lease-proves-rights':
    'a broker trusts its users and rules while it has a lease, though it gets no metadata',
  'any-epoch-confirmed': 'a replica confirms the epoch of a leader that it no longer follows',
  'confirmations-never-expire':
    'a leader without a controller serves on after its followers have fallen silent',
  'confirmed-before-request':
    'a coordinator without a controller relies on confirmations from before the heartbeat',
  'eligible-leaders-unasked': 'a leader extends its lease without the eligible leaders',
  'joining-replica-unasked':
    'a leader extends its lease without a replica that it has proposed for the in-sync set',
  'extended-lease-takes-any-acks': 'a lease that followers extend also covers writes with acks=1',
  'later-epoch-ignored':
    'a leader extends its lease though a replica that is out of sync knows a later epoch',
  'lone-leader-extends-lease': 'a leader without in-sync followers extends its own lease',
  'one-follower-extends-lease': 'one of several in-sync followers is enough to extend a lease',
  'unclean-lease-extended': 'followers extend the lease of a topic that allows unclean elections',
  'listed-is-moved': 'a move ends before its new replicas are in sync',
  'loaded-transactions-forgotten':
    'a new coordinator neither times out nor completes the transactions that it has loaded',
  'log-end-behind-marker':
    'a marker is written but the log end stays, as after a failed update of the index',
  'long-names-as-they-are': 'the directory of a topic with a long name uses the full name',
  'longer-logs-out-of-sync':
    'a leader whose log has lost its end only gives way to in-sync followers, not to eligible leaders',
  'lost-learner-stays': 'a new voter that loses its disk before it can vote is not replaced',
  'markers-before-decision': 'markers are written before the decision is replicated',
  'member-epoch-ignored':
    'a late proposal adds a broker to the in-sync set that has registered again since',
  'missing-segment-passes':
    'a log whose first segment is missing is taken for one that starts at a later offset',
  'degraded-broker-leads': 'Elections take no notice of a degradation.',
  'degraded-controller-stays': 'A degraded broker keeps the leadership of the quorum.',
  'degraded-ignores-minimums':
    'A degraded follower leaves without regard to min.insync.replicas and min.insync.racks.',
  'degraded-leaves-one-copy':
    'A degraded follower leaves although only one replica remains in sync.',
  'degraded-leaves-unaware':
    'A degraded former leader leaves the in-sync set before it knows its successor.',
  'degraded-never-rejoins': 'A degraded follower stays out of sync when another replica is lost.',
  'fencings-forgotten': 'Repeated fencings degrade nobody.',
  'judged-without-past': 'A broker is degraded although it was always as slow.',
  'judged-without-peers': 'A broker is degraded although its peers are as slow.',
  'probation-never-grows': 'A relapse gets the shortest probation.',
  'restarts-count-as-fencings': 'A broker that restarts twice is degraded.',
  'several-brokers-degraded': 'The controller degrades a broker while another is degraded.',
  'slow-broker-returns': 'A probation ends although the broker is still slow.',
  'moved-broker-gets-hand-back':
    'a broker that registers early at a new IP address gets its leaderships back at once',
  'moved-broker-leads': 'a broker at a new IP address does not wait until all can reach it',
  'moved-logs-stay': 'a broker keeps the logs that were moved away while it was down',
  'needed-markers-compacted': 'compaction removes a marker though records of its transaction stay',
  'new-replica-unheard':
    'a leader accepts a new replica before it knows of the move, and forgets its position',
  'no-check-quorum': 'a leader of the quorum keeps leading without a majority',
  'no-eligible-leaders':
    'only the last member of an in-sync set is remembered as having all acknowledged records',
  'no-pre-vote': 'a voter starts a new term without a pre-vote',
  'nonces-come-again': 'a listener does not use a new nonce for each stream',
  'old-image-deletes':
    'a starting broker deletes a log because old metadata does not place it there yet',
  'old-password-lingers': 'the sessions of a changed password end only at the next sweep',
  'older-disk-registers': 'a broker registers with an old copy of its data directory',
  'older-quorum-passes':
    'a voter accepts an old copy of its quorum directory though the rest of the disk is newer',
  'older-voter-is-heard': 'a voter counts a peer whose disk is an old copy',
  'older-voter-votes-early': 'a voter votes before the candidate has checked its starts',
  'one-epoch-lookup': 'a leader compares only the offsets if it lacks the last epoch of a follower',
  'only-segment-not-read':
    'a segment that ends at the recovery point is not read after a crash, though no file has its epochs',
  'partition-passes-early':
    'a group gives a partition to a member before the last owner has given it up',
  'pending-offsets-ignored':
    'a member gets the committed offset though an open transaction may change it',
  'pending-shrink-counts':
    'the high watermark leaves a follower behind before the controller has agreed',
  'pre-vote-is-contact': 'a pre-vote counts as contact with the leader',
  'producer-id-given-twice': 'a broker gives the same producer id to two producers',
  'producer-id-to-come-taken':
    'a leader accepts batches with producer ids that were not assigned yet',
  'producer-ids-guessable':
    'producer ids are consecutive, so anybody who guesses the next one can write as that producer',
  'young-producer-forgotten': 'a full budget forgets producers before their minimum age',
  'open-transaction-forgotten': 'a full budget forgets a producer whose transaction is open',
  'lasting-producer-forgotten': 'a full budget forgets the producer of an idempotency key',
  'shed-producer-trusted': 'a log that had to shed young producers takes their repeats for new',
  'ages-outlive-truncation': 'new batches get the ages of the truncated ones at their offsets',
  'producers-expire-by-record-time':
    'a producer expires when its records are older than those of other producers',
  'quorum-among-partitions':
    'the metadata log is stored at a path that a user’s topic could also use',
  'quorum-counts-unsynced': 'a leader of the quorum counts its own entries before they are synced',
  'quorum-founded-without-all':
    'a majority without a log creates a new cluster, though the other voters may have one',
  'quorum-reads-by-lease': 'a leader of the quorum answers reads alone until it steps down',
  'reads-without-lease': 'a leader serves reads without checking that its lease is valid',
  'receipt-record-uncompared': 'a replica confirms a receipt for any record at its offset',
  'recovery-in-one-piece': 'log recovery does not yield to heartbeats',
  'recovery-start-not-durable':
    'recovery starts at the end of the log, though records below it may not be durable',
  'removed-voter-rejoins': 'a configured voter gets its vote back after it was removed',
  'wiped-voter-loses-vote':
    'a voter that is in no settings comes back from a wiped disk as an observer',
  'refusals-unconfirmed':
    'a controller rejects requests without confirming with a majority that it still leads',
  'registration-leaves-isr':
    'a broker that registers again leaves its in-sync sets before it has checked its logs',
  'removal-keeps-epoch':
    'a replica is removed without a new leader epoch, so its old position counts when it is added again',
  'repair-mixes-any-logs':
    'a repair mixes two compacted logs though one relies on a tombstone that the other has removed',
  'repeat-gets-new-epoch':
    'the receipt of a repeated batch has the epoch of the leader that answers',
  'replaced-coordinator-answers':
    'a coordinator returns offsets although another one may have been elected',
  'reserve-used-up': 'appends may fill the disk to its last byte',
  'quiet-files-trusted': 'a quiet log wakes without a check of its files',
  'quiet-log-leads': 'a quiet replica becomes leader before it has checked its files',
  'quiet-log-subscribes': 'a quiet follower reports its end before it has checked its files',
  'quiet-without-deadline': 'a quiet replica is not woken when retention or a scrub comes due',
  'reset-goes-back':
    'a consumer whose offset was deleted goes back to the earlier log start of a new leader',
  'revocation-answered-early': 'a change of rights succeeds before the live brokers have it',
  'scrub-finds-nothing': 'the scrubber ignores damage',
  'segments-go-before-known':
    'retention removes segments before the new log start offset is durable',
  'segments-go-before-successor': 'retention deletes segments before the next one is durable',
  'send-numbers-ignored': 'calls numbered by the client are appended again when they are repeated',
  'sequences-reset-in-flight': 'a producer numbers its batches anew though they may be in the log',
  'session-forgets-epoch': 'a fetch session forgets the leader epoch after its first response',
  'share-aborted-jobs-delivered':
    'a read_committed queue delivers the jobs of aborted transactions',
  'share-anybody-acknowledges': 'a member can acknowledge a job that it does not hold',
  'share-confirmed-before-stored':
    'a leader answers an acknowledgement while its write is under way',
  'share-dead-letter-sequence-reused':
    'new dead letters get the sequence number of the last batch, so they are dropped as duplicates',
  'share-delayed-jobs-not-stored': 'delayed jobs are only in the memory of their leader',
  'share-delays-end-together': 'the first delayed job that is due takes the later ones with it',
  'share-failover-costs-attempt':
    'a new leader counts an attempt that was stored, but perhaps never sent',
  'share-lock-timer-forgotten': 'a new lock sets no timer, so its job can be held for ever',
  'share-renewal-ignored': 'a renewal is confirmed, but the lock ends at its old time',
  'share-retry-overtaken': 'with order per key, later jobs pass one that waits for its retry',
  'share-stale-writer-accepted':
    'the share coordinator stores the write of a leader that was replaced',
  'short-log-leads':
    'a leader whose log has lost its end keeps leading, though an in-sync follower has more records',
  'snapshot-index-behind': 'a metadata snapshot is stored with the index before its last entry',
  'starting-broker-denies-topics':
    'a starting broker answers from old metadata that a topic does not exist',
  'stored-batches-unchecked': 'a leader sends batches from its log without checking them',
  'stored-epochs-trusted':
    'the leader epoch in a stored batch, which no CRC covers, is not checked against the epoch cache',
  'successor-does-not-fence':
    'a new producer continues the open transaction of its predecessor, in the same epoch',
  'terms-grow-at-will':
    'a single message to the quorum can raise the term by half a year of elections',
  'tombstones-wait-for-nobody':
    'compaction removes tombstones while a replica is missing that has not seen them',
  'truncated-to-watermark':
    'a follower truncates its log to its high watermark before it subscribes',
  'truncation-untold': 'a consumer is not told that records it has read are no longer in the log',
  'unconfirmed-leader-admits':
    'a restarted leader that has lost records adds an outdated follower to the in-sync set',
  'unconfirmed-leader-appends':
    'a restarted leader appends before it has compared its log with the in-sync replicas',
  'unconfirmed-leader-confirms':
    'a follower trusts its log because it equals that of a leader that has lost records too',
  'unconfirmed-leader-diverges':
    'a restarted leader that has lost records tells a consumer that they are gone',
  'unconfirmed-leader-truncates':
    'a restarted leader that has lost records truncates a follower outside the in-sync sets that has them',
  'unfenced-unaware': 'a broker is unfenced before it knows that it was fenced',
  'unfinished-records-committed': 'a consumer commits records that are still being processed',
  'unknown-fields-dropped': 'a producer drops unknown fields of a record and sends the rest',
  'unknown-groups-are-none':
    'a new leader deletes old records before the coordinators have said which of them their groups need',
  'unreplicated-marker-counts':
    'the last stable offset passes a transaction whose marker is not replicated',
  'verified-only-before-append':
    'a batch is appended though its transaction has ended since the coordinator confirmed it',
  'voter-keeps-identity-without-log':
    'a voter that has lost its log keeps the identity it had with the log',
  'voter-trusts-shortened-log':
    'a voter continues with a log that is shorter than what was durable',
  'waiting-init-bumps-epoch':
    'an attempt to initialize a producer uses up an epoch though it has to wait',
  'watermark-before-truncation':
    'a follower raises its high watermark over records that it must truncate',
  'watermark-read-twice':
    'a read_committed fetch checks the last stable offset, but then reads up to the high watermark',
  'mqtt-delivery-unstored': 'a message with QoS 2 is sent before its packet id is stored',
  'mqtt-epochs-ignored': 'a leader appends the messages of a replaced MQTT connection',
  'mqtt-late-connect-wins': 'a CONNECT that has waited in a broker replaces a newer connection',
  'mqtt-same-will-ignored': 'a device with a new client id does not wait for its earlier will',
  'mqtt-stall-unnoticed': 'a broker that was frozen goes on with its MQTT requests at once',
  'mqtt-outbox-renumbered':
    'a batch of the outbox is written again with a new producer id or epoch',
  'mqtt-packet-ids-forgotten':
    'a resumed session forgets which messages with QoS 2 wait for PUBREL',
  'mqtt-queued-is-sent':
    'the stored position of a session passes messages that are read but not sent',
  'mqtt-repeats-unlimited':
    'deliveries that are repeated after a reconnect ignore the Receive Maximum',
  'mqtt-retained-behind-log':
    'a subscription gets retained messages that are older than the start of its live ones',
  'mqtt-session-taken-twice':
    'a connection takes its session again after a lost answer, though its will was sent meanwhile',
  'mqtt-share-forgets-held':
    'what a member of a shared subscription has not acknowledged goes to no other',
  'mqtt-will-dies-with-broker':
    'the connections of a silent broker never end, so their wills are not sent',
  'hidden-jobs-forgotten': 'the state of queues is removed when their topic is hidden',
  'hidden-offsets-expire': 'committed offsets are removed when their topic is hidden',
  'hidden-topics-get-no-markers': 'a transaction ends without markers in its hidden topics',
  'restored-log-trusts-sequences':
    'a restored log takes the batches of a producer that starts again for repeats',
  'objects-unchecked': 'parts of objects are used without a check of their CRC',
  'young-objects-collected':
    'garbage collection deletes objects whose upload may still be committed',
  'points-keep-nothing': 'garbage collection deletes objects that only restore points refer to',
  'pins-ignored': 'garbage collection deletes objects that a restored cluster uses',
  'watermarks-not-held': 'the high watermarks of a restore point are from different moments',
  'compaction-passes-point': 'compaction removes values that a restore point has yet to upload',
  'local-retention-before-upload': 'local retention deletes records that are not uploaded',
  'remote-aborts-from-local-log':
    'records from the store come with the aborted transactions of the local log',
  'follower-omits-aborts': 'a follower serves records without their aborted transactions',
  'follower-says-out-of-range': 'a follower calls an offset that it lacks out of range',
  'follower-serves-uncommitted': 'a follower serves records up to the end of its log',
  'old-leader-commits-upload':
    'the controller accepts a pointer without a check of its version and leader epoch',
  'uploads-pass-stable-offset': 'ranges contain transactions whose outcome is not known yet',
  'short-log-wins': 'an unclean leader writes at offsets that are in the store',
  'backup-lacks-tombstones':
    'the backup of a compacted log goes on although a tombstone was removed before its upload',
  'http-keys-forgotten':
    'a repeat of an unfinished request with an idempotency key uses a new producer',
  'http-leases-ignored': 'a take gets a partition that another take has leased',
  'http-stale-take-commits': 'a take is committed although its group has moved on',
  'journal-failure-ignored': 'records count as durable although the sync of the journal has failed',
  'journal-not-replayed': 'a start does not complete the segments from the journal',
  'journal-rewrite-unsynced': 'a start uses journal-backed logs before their new copies are synced',
  'journal-released-early': 'the entries of a log are released before the segment is synced',
  'journal-unsynced': 'a small append counts as durable before the journal is synced',
  'journal-before-release':
    'a log uses the journal while its roll, truncation or release is not durable',
  'journal-file-deleted-early': 'a file of the journal is deleted while a log still needs it',
  'journal-release-ignored': 'a start replays entries of the journal that were released',
  'tail-acknowledged': 'with flush.mode=os, records are acknowledged while they are only in memory',
  'tail-dropped-without-room':
    'the tail of a segment is forgotten when the disk has no room for it',
  'tail-unwritten-at-sync': 'a segment counts as synced while its tail is still in memory',
  'young-log-unsynced': 'records of a new log count as durable before the journal is synced',
  'watermark-below-min-isr':
    'the high watermark advances with fewer in-sync replicas than min.insync.replicas',
  'moment-before-copy': 'a moment counts although the copy lacks some of its records',
  'frozen-takes-writes': 'the old site takes writes after a switch',
  'frozen-takes-progress': 'the old site takes commits and results of jobs after a switch',
  'torn-transaction-unsaved':
    'a rejoin does not save the records before the cut of a transaction that committed after it',
  'rewind-skipped': 'a replica does not rewind its log',
  'records-before-schemas': 'a mirror copies records without waiting for their schemas',
  'failover-forgets-state': 'a failover does not import the groups and queues of its moment',
  'stranded-unsaved': 'a log is rewound without saving the records beyond the cut',
};

let active: Mutation | undefined;

/** True while the simulator runs with this bug switched on. Costs one comparison. */
export const isMutated = (mutation: Mutation): boolean => active === mutation;

/** For the simulator only: runs `body` with one bug switched on. */
export async function withMutation<Result>(
  mutation: Mutation | undefined,
  body: () => Promise<Result>,
): Promise<Result> {
  const before = active;
  active = mutation;
  try {
    return await body();
  } finally {
    active = before;
  }
}
