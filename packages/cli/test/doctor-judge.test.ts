/** From facts to findings: a healthy cluster, and the finding for each problem. */
import type { AddressProbeResults, DoctorClusterFacts, ClockSample } from '#compiled/doctor/facts';
import { overallFindingStatus, type DoctorFinding } from '#compiled/doctor/findings';
import { runDoctorChecks } from '#compiled/doctor/checks';
import { estimateClockSkew } from '#compiled/doctor/check-nodes';
import { parseHostPort } from '#compiled/doctor/reach';
import { describeArchiveResponse, topicArchive } from '@relevo/rpc/gen/client/backups';
import { nodeDescription, type NodeDescription } from '@relevo/rpc/gen/client/metadata';
import { mirroredTopicStatus, mirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import { describe, expect, test } from 'vitest';
import {
  VOTERS,
  addressOf,
  factsOf,
  nodeOf,
  unreached,
  voter,
  type Change,
} from './cluster-facts.ts';

const bad = (facts: DoctorClusterFacts): readonly DoctorFinding[] =>
  runDoctorChecks(facts).filter(({ status }) => status !== 'ok');

test('a healthy cluster has no problems', () => {
  expect(bad(factsOf())).toEqual([]);
  expect(overallFindingStatus(runDoctorChecks(factsOf()))).toBe('ok');
});

test('a node of an older version may have a listener that is secure only by its name', () => {
  const node = () => ({
    ...DEFAULT_LISTENER,
    membership: 'secret',
    insecureListeners: ['SSL://a:1'],
  });
  expect(bad(factsOf({ node }))[0]?.found).toContain('SSL://a:1 is NOT secure');
});

test('what exists only once on three brokers gets a warning, with the command that mends it', () => {
  const once: Change = {
    partition: { replicas: [1], isr: [1] },
    cluster: { voters: [voter(1)], observers: [voter(2), voter(3)] },
    given: {
      defaults: new Map([
        ['default.replication.factor', '1'],
        ['min.insync.replicas', '1'],
      ]),
    },
  };
  expect(bad(factsOf(once)).map(({ change }) => change)).toEqual([
    'relevo cluster add-voter 2; relevo cluster add-voter 3',
    'relevo config set default.replication.factor=3 min.insync.replicas=2',
    'relevo topic alter --replication-factor 3 orders',
  ]);
  expect(bad(factsOf({ ...once, fenced: [3] })).map(({ check }) => check)).not.toContain('copies');
});

test.each([
  [{}, []],
  [{ lastPointMs: 1 }, [/the last 1 h 0 min ago.*overdue/]],
  [{ lastPointMs: 1, pointIntervalMs: 0 }, []],
  [{ problems: ['node 2: no such bucket'] }, [/no such bucket/]],
  [{ dispute: 'two histories', problems: ['two histories'] }, [/histories.*backup keep-folder$/]],
  [
    { topics: [topicArchive({ uploadLagBytes: 2e9, restoringPartitions: 2 })] },
    [/2.0 GB wait/, /2 restored partitions/],
  ],
])('the archive with %j', (change, warnings) => {
  const status = describeArchiveResponse({
    store: '/store',
    points: 1,
    pointIntervalMs: 60_000,
    lastPointMs: 3_500_000,
    ...change,
  });
  const facts = factsOf();
  const given = [{ ...facts.given[0], archive: { status, atMs: 3_600_001 } }];
  expect(bad({ ...facts, given }).map(({ found, change }) => `${found}; ${change}`)).toEqual(
    warnings.map((warning) => expect.stringMatching(warning)),
  );
});

test.each([
  [{ lag: 5 }, {}, []],
  [{ state: 'paused' }, {}, [/mirror resume old/]],
  [{ problems: ['no\nway'] }, { problem: 'gone' }, [/no\\nway \(and 1 more\).*mirror status old/]],
  [{}, { state: 'promoting' }, [/writes wait for the promotion of 1 topic: t.*mirror status old/]],
  [{}, { state: 'rejoining' }, [/rejoin has not finished for 1 topic: t.*mirror status old/]],
  [{}, { state: 'stopped', problem: 'diverged' }, [/"t": diverged.*mirror status old/]],
])('a mirror with %j and a topic with %j', (mirror, topic, warnings) => {
  const topics = [mirroredTopicStatus({ name: 't', ...topic })];
  const facts = factsOf();
  const given = [
    { ...facts.given[0], mirrors: [mirrorStatus({ name: 'old', topics, ...mirror })] },
  ];
  expect(bad({ ...facts, given }).map(({ found, change }) => `${found}; ${change}`)).toEqual(
    warnings.map((warning) => expect.stringMatching(warning)),
  );
});

type Expected = Pick<DoctorFinding, 'check' | 'status' | 'subject'> & {
  readonly found: RegExp;
  readonly change: RegExp;
};

const only = (id: number, value: Partial<NodeDescription>) => (asked: number) =>
  asked === id ? value : {};

const DEFAULT_LISTENER = { interBrokerListener: 'default', clusterListeners: ['default'] };

const cases: readonly (readonly [string, Change, Expected])[] = [
  [
    'an overloaded node',
    {
      node: only(2, {
        overloads: [{ resource: 'thread', problem: 'client \u001b[2J', advice: 'add brokers' }],
      }),
    },
    {
      check: 'load',
      status: 'warn',
      subject: 'node 2',
      found: /client \\u001b\[2J/,
      change: /add brokers/,
    },
  ],
  [
    'a gap that no controller has confirmed',
    { node: only(2, { expiryPause: { heldMs: 86_400_000, untilMs: 0 } }) },
    {
      check: 'expiry',
      status: 'warn',
      subject: 'node 2',
      found: /paused until a controller confirms the time.*after 1970-01-02/,
      change: /backup.restore.pause.ms=0/,
    },
  ],
  [
    'TLS files that are not used',
    { node: only(2, { tlsRefusal: 'node.pem expired' }) },
    {
      check: 'certificates',
      status: 'warn',
      subject: 'node 2',
      found: /node.pem expired/,
      change: /before the next restart/,
    },
  ],
  [
    'an expired CA',
    { node: only(2, { certificates: [{ kind: 'ca', expiresMs: 1 }] }) },
    {
      check: 'certificates',
      status: 'fail',
      subject: 'node 2',
      found: /CA has expired/,
      change: /ssl.ca.location/,
    },
  ],
  [
    'a certificate that expires tomorrow',
    { node: only(2, { certificates: [{ kind: 'certificate', expiresMs: 86_400_000 }] }) },
    {
      check: 'certificates',
      status: 'warn',
      subject: 'node 2',
      found: /expires at 1970-01-02/,
      change: /ssl.certificate.location/,
    },
  ],
  [
    'a transition that was left on',
    { node: only(3, { securityTransition: 'prefer' }) },
    { check: 'rights', status: 'warn', subject: 'node 3', found: /still served/, change: /remove/ },
  ],
  [
    'one node that enforces no rights',
    { node: (id) => ({ aclMode: id === 3 ? 'off' : 'enforce' }) },
    { check: 'rights', status: 'warn', subject: 'node 3', found: /is off/, change: /same/ },
  ],
  [
    'a broker that cannot be reached',
    { look: (id) => (id === 2 ? unreached(id, { kind: 'silent', waitedMs: 1500 }) : {}) },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^10\.0\.0\.2 no answer within 1500 ms$/,
      change: /firewalls .* TCP port 9093 .*; or set advertised\.grpc of broker 2 to HOST:PORT/,
    },
  ],
  [
    'an address with several brokers behind it',
    {
      look: (id) => (id === 2 ? { service: { kind: 'relevo', node: nodeOf(3, {}) } } : {}),
    },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^brokers 2, 3 answer in turn/,
      change: /give each broker its own address/,
    },
  ],
  [
    'an address with another broker behind it',
    {
      look: (id) =>
        id === 2 ? { service: { kind: 'relevo', node: nodeOf(3, {}) }, answerers: [] } : {},
    },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^broker 3 answers there$/,
      change: /^set advertised\.grpc of broker 2 to HOST:PORT/,
    },
  ],
  [
    'an advertised loopback address',
    {
      look: (id) => (id === 2 ? { ...unreached(id, { kind: 'refused' }), host: 'localhost' } : {}),
    },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^10\.0\.0\.2 connection refused, nothing listens on that port$/,
      change:
        /^start broker 2 if it is not running; otherwise localhost always means the caller's own .*: set advert/,
    },
  ],
  [
    'a broker that has stopped but is not fenced yet',
    { look: (id) => (id === 2 ? unreached(id, { kind: 'refused' }) : {}) },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /refused/,
      change: /^start broker 2 if it is not running; otherwise set advertised\.grpc of broker 2/,
    },
  ],
  [
    'a broker that hangs',
    { look: (id) => (id === 2 ? { service: { kind: 'mute' }, samples: [], answerers: [] } : {}) },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^connections are accepted, but nothing is sent$/,
      change: /^check whether the broker hangs/,
    },
  ],
  [
    'another service at an advertised address',
    { look: (id) => (id === 2 ? { service: { kind: 'kafka' }, samples: [], answerers: [] } : {}) },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^a port for Kafka clients answers/,
      change: /^set advertised\.grpc of broker 2 to HOST:PORT/,
    },
  ],
  [
    'no route to a broker',
    {
      look: (id) =>
        id === 2 ? unreached(id, { kind: 'unreachable', reason: 'EHOSTUNREACH' }) : {},
    },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^10\.0\.0\.2 no route to host \(EHOSTUNREACH\)$/,
      change: /no route to that network/,
    },
  ],
  [
    'a name server that does not answer',
    {
      look: (id) =>
        id === 2
          ? { ...unreached(id, { kind: 'refused' }), resolution: { kind: 'silent', waitedMs: 9 } }
          : {},
    },
    {
      check: 'advertised',
      status: 'fail',
      subject: 'broker 2 at broker-2:9093',
      found: /^the lookup of broker-2 got no answer within 9 ms$/,
      change: /or make broker-2 resolve here/,
    },
  ],
  [
    'a name with one dead IP address',
    {
      look: (id) =>
        id === 1
          ? {
              endpoints: [
                { ip: '10.0.0.1', connection: { kind: 'connected' } },
                { ip: '10.0.0.9', connection: { kind: 'silent', waitedMs: 1500 } },
              ],
            }
          : {},
    },
    {
      check: 'connect',
      status: 'warn',
      subject: 'broker-1:9093',
      found: /10\.0\.0\.1 connected; 10\.0\.0\.9 no answer within 1500 ms/,
      change: /remove 10\.0\.0\.9 from the DNS name/,
    },
  ],
  [
    'a broker that is starting',
    {
      given: { metadata: undefined, cluster: undefined, refusal: 'ask another one' },
      node: only(1, { unready: 'no active controller is known', controllerId: 1 }),
    },
    {
      check: 'service',
      status: 'fail',
      subject: 'broker-1:9093',
      found: /returns no cluster metadata: ask another one \(no active controller is known\)$/,
      change: /controller\.quorum\.voters \(1@broker-1:9093, 2@broker-2:9093, 3@/,
    },
  ],
  [
    'a listener that other brokers do not have',
    {
      node: only(2, { advertised: [{ listener: 'inside', address: addressOf(2) }] }),
    },
    {
      check: 'advertised',
      status: 'warn',
      subject: 'broker 2 at broker-2:9093',
      found: /^it has no listener "default", only inside$/,
      change: /the same listener names/,
    },
  ],
  [
    'a fenced broker that answers',
    {
      fenced: [2],
      node: only(2, { unready: 'the broker is fenced' }),
      partition: { replicas: [1, 3], isr: [1, 3] },
    },
    {
      check: 'brokers',
      status: 'warn',
      subject: 'broker 2',
      found: /^fenced, so it leads no partitions \(the broker is fenced\)$/,
      change: /cut off from the controllers/,
    },
  ],
  [
    'a full disk',
    { node: only(2, { unready: 'appends are refused: 1 MB are left' }) },
    {
      check: 'brokers',
      status: 'fail',
      subject: 'broker 2',
      found: /^not ready: appends are refused/,
      change: /see the log of broker 2/,
    },
  ],
  [
    'brokers with different versions',
    { node: only(3, { version: '1.1.0' }) },
    {
      check: 'version',
      status: 'warn',
      subject: 'cluster',
      found: /^brokers 1\.0\.0 \(1, 2\), 1\.1\.0 \(3\); this program 1\.0\.0$/,
      change: /finish the rolling upgrade/,
    },
  ],
  [
    'a client with another version',
    { version: '2.0.0' },
    {
      check: 'version',
      status: 'warn',
      subject: 'cluster',
      found: /this program 2\.0\.0$/,
      change: /clients with the brokers' version/,
    },
  ],
  [
    'a controller that does not respond',
    { cluster: { voters: [voter(1), voter(2), voter(3, { silentForMs: 5000 })] } },
    {
      check: 'quorum',
      status: 'warn',
      subject: 'cluster',
      found: /2 of 3 voters respond, the quorum survives 0 more failures$/,
      change:
        /^start controller 3 at broker-3:9093 \(last heard from 5\.0 s ago\), or correct its address/,
    },
  ],
  [
    'no majority of controllers',
    {
      cluster: {
        voters: [voter(1), voter(2, { silentForMs: -1 }), voter(3, { silentForMs: 9000 })],
      },
    },
    {
      check: 'quorum',
      status: 'fail',
      subject: 'cluster',
      found: /1 of 3 voters respond, a majority needs 2$/,
      change: /^start controller 2 at broker-2:9093 \(never heard from\), 3 at broker-3:9093/,
    },
  ],
  [
    'a quorum that a decommission has shrunk',
    { cluster: { vacantVotes: [4] } },
    {
      check: 'quorum',
      status: 'warn',
      subject: 'controller 4',
      found: /the quorum has shrunk to 3 voters$/,
      change: /"relevo cluster remove-voter 4"$/,
    },
  ],
  [
    'an even number of voters',
    { cluster: { voters: [1, 2, 3, 4].map((id) => voter(id)) } },
    {
      check: 'quorum',
      status: 'warn',
      subject: 'cluster',
      found: /4 of 4 voters respond, the quorum survives 1 more failure$/,
      change: /tolerates no more failures than 3:/,
    },
  ],
  [
    'a controller that is behind',
    { cluster: { voters: [voter(1), voter(2, { matchIndex: 100 }), voter(3)] } },
    {
      check: 'quorum',
      status: 'warn',
      subject: 'controller 2',
      found: /^4,900 entries behind in the controller log$/,
      change: /cannot take over/,
    },
  ],
  [
    'a controller that the brokers cannot reach',
    { given: { cluster: undefined, clusterRefusal: 'no answer' } },
    {
      check: 'quorum',
      status: 'fail',
      subject: 'cluster',
      found: /^controller 1 is active, but a request to it failed: no answer$/,
      change:
        /^check that the brokers can reach it at 1@broker-1:9093 \(controller\.quorum\.voters\)/,
    },
  ],
  [
    'no controller',
    {
      given: { cluster: undefined, clusterRefusal: 'no answer' },
      node: () => ({ controllerId: -1 }),
    },
    {
      check: 'quorum',
      status: 'fail',
      subject: 'cluster',
      found: /^no active controller: no answer$/,
      change: /controller\.quorum\.voters: 1@broker-1:9093, 2@broker-2:9093, 3@broker-3:9093\)$/,
    },
  ],
  [
    'brokers that see different controllers',
    { node: only(3, { controllerId: -1 }) },
    {
      check: 'controller',
      status: 'warn',
      subject: 'cluster',
      found: /different controllers: 1 \(on node 1, 2\); none \(on node 3\)$/,
      change: /run this again/,
    },
  ],
  [
    'brokers configured with different voters',
    { node: only(3, { voters: VOTERS.slice(0, 2) }) },
    {
      check: 'controller',
      status: 'warn',
      subject: 'cluster',
      found: /^the nodes know different voters: .*3@broker-3:9093 \(on node 1, 2\); /,
      change: /correct the addresses in controller\.quorum\.voters/,
    },
  ],
  [
    'a broker with outdated metadata',
    { node: only(2, { metadataIndex: 10 }) },
    {
      check: 'controller',
      status: 'warn',
      subject: 'broker 2',
      found: /^its cluster metadata is 4,990 entries behind$/,
      change: /no longer lead/,
    },
  ],
  [
    'a partition without a leader',
    { partition: { leader: -1 } },
    {
      check: 'partitions',
      status: 'fail',
      subject: 'cluster',
      found: /^1 of 1 partition without a leader: .*: orders-0$/,
      change: /a replica with all records must come back/,
    },
  ],
  [
    'a partition whose only complete replicas are offline',
    { partition: { leader: -1, replicas: [2], isr: [2], offline: [2] } },
    {
      check: 'partitions',
      status: 'fail',
      subject: 'cluster',
      found: /^1 of 1 partition without a leader: .*: orders-0$/,
      change: /^orders-0: every replica .* is offline; the log of broker 2 says why/,
    },
  ],
  [
    'an offline replica',
    { node: only(3, { offlineReplicas: ['orders-0: the log is damaged'] }) },
    {
      check: 'brokers',
      status: 'warn',
      subject: 'broker 3',
      found: /^offline replicas: orders-0: the log is damaged$/,
      change: /what to do about each/,
    },
  ],
  [
    'an inter-broker listener that only serves clients',
    {
      node: only(2, {
        membership: 'secret',
        interBrokerListener: 'default',
        clusterListeners: ['inside'],
      }),
    },
    {
      check: 'listeners',
      status: 'fail',
      subject: 'node 2',
      found: /connect to its listener "default", which only serves clients .*: inside\)$/,
      change: /^add "default" to cluster\.listener\.names of node 2/,
    },
  ],
  [
    'a client listener that also accepts calls between nodes',
    {
      node: (id) => ({
        membership: 'secret',
        interBrokerListener: 'inside',
        clusterListeners: id === 2 ? ['inside', 'default'] : ['inside'],
      }),
    },
    {
      check: 'listeners',
      status: 'warn',
      subject: 'node 2',
      found: /^its listener "default" \(broker-2:9093\) also accepts calls that only nodes make/,
      change: /^remove it from cluster\.listener\.names of node 2/,
    },
  ],
  [
    'a reachable cluster without a secret',
    { node: () => ({ ...DEFAULT_LISTENER, membership: 'none' }) },
    {
      check: 'secret',
      status: 'fail',
      subject: 'cluster',
      found: /^not set: anyone who can reach a listener/,
      change: /the same cluster\.secret\.file on every node/,
    },
  ],
  [
    'one node without the secret',
    { node: (id) => ({ ...DEFAULT_LISTENER, membership: id === 2 ? 'none' : 'secret' }) },
    {
      check: 'secret',
      status: 'fail',
      subject: 'cluster',
      found: /^node 2 has no secret but the others have one/,
      change: /the same cluster\.secret\.file on every node/,
    },
  ],
  [
    'nodes that do not require the secret yet',
    { node: () => ({ ...DEFAULT_LISTENER, membership: 'auto' }) },
    {
      check: 'secret',
      status: 'warn',
      subject: 'cluster',
      found: /^node 1, 2, 3 still accepts nodes without the secret/,
      change: /remove cluster\.auth\.required/,
    },
  ],
  [
    'an under-replicated partition',
    { partition: { isr: [1, 2] }, minInSync: 2 },
    {
      check: 'partitions',
      status: 'warn',
      subject: 'cluster',
      found: /with a replica that is not in sync: orders-0$/,
      change: /see the logs of the followers/,
    },
  ],
  [
    'a partition that is not led by its preferred leader',
    { partition: { leader: 2 } },
    {
      check: 'partitions',
      status: 'warn',
      subject: 'cluster',
      found: /not led by the preferred leader: orders-0$/,
      change: /relevo cluster elect-preferred/,
    },
  ],
  [
    'more replicas than brokers',
    { partition: { replicas: [1, 2, 3, 4], isr: [1, 2, 3, 4] } },
    {
      check: 'partitions',
      status: 'warn',
      subject: 'cluster',
      found: /more replicas than there are live brokers \(3\): orders-0$/,
      change: /start or add brokers/,
    },
  ],
  [
    'a broker with a long round trip',
    {
      samples: (id) =>
        id === 2 ? [90, 150, 160, 170].map((roundTripMs) => ({ roundTripMs })) : [{}],
    },
    {
      check: 'round-trip',
      status: 'warn',
      subject: 'broker 2 at broker-2:9093',
      found: /^minimum 90 ms, median 160 ms of 4 calls$/,
      change: /closer/,
    },
  ],
];

test.each(cases)('%s', (_, change, expected) => {
  const { found, change: advice, ...rest } = expected;
  // Without a controller majority there is also a warning that partition metadata is outdated.
  const findings = bad(factsOf(change)).filter(
    (one) => one.check !== 'partitions' || rest.check !== 'quorum' || rest.status !== 'fail',
  );
  expect(findings).toHaveLength(1);
  expect(findings[0]).toMatchObject(rest);
  expect(findings[0]?.found).toMatch(found);
  expect(findings[0]?.change).toMatch(advice);
});

test('under min.insync.replicas it fails, and is under-replicated too', () => {
  const findings = bad(factsOf({ partition: { isr: [1] }, minInSync: 2 }));
  expect(findings.map(({ status }) => status)).toEqual(['fail', 'warn']);
  expect(findings[0]?.found).toContain('fewer in-sync replicas than min.insync.replicas');
});

test('without a controller majority, partition metadata is outdated and leaders may be down', () => {
  const alone: Change = {
    given: { cluster: undefined, clusterRefusal: 'no answer' },
    node: () => ({ controllerId: -1 }),
    look: (id) => (id === 1 ? {} : unreached(id, { kind: 'refused' })),
  };
  const told = (change: Change): readonly DoctorFinding[] =>
    runDoctorChecks(factsOf(change)).filter(({ check }) => check === 'partitions');
  const [old, ...none] = told(alone);
  expect(none).toEqual([]);
  expect(old?.status).toBe('warn');
  expect(old?.found).toMatch(
    /^1 topic, 1 partition: their metadata is outdated, .* broker 2, 3 cannot be reached/,
  );
  const [, led] = told({ ...alone, partition: { leader: 2 } });
  expect(led?.status).toBe('fail');
  expect(led?.found).toMatch(
    /^1 of 1 partition led by broker 2, which cannot be reached.*: orders-0$/,
  );
  expect(led?.change).toMatch(/^start broker 2, or/);
});

test('only brokers with a missing replica must be started', () => {
  const change = (partition: Change['partition'], minInSync?: number): (string | null)[] =>
    runDoctorChecks(
      factsOf({ fenced: [2, 3], ...(partition && { partition }), ...(minInSync && { minInSync }) }),
    )
      .filter(({ check }) => check === 'partitions')
      .map((finding) => finding.change);
  const lacking = change({ replicas: [1, 2], isr: [1] }, 2);
  expect(lacking[0]).toMatch(/^start broker 2, or lower min\.insync\.replicas/);
  expect(lacking[1]).toMatch(/^start broker 2; if all are running/);
  expect(change({ leader: -1, replicas: [2, 3], isr: [3] })[0]).toMatch(
    /^start broker 3: a replica/,
  );
});

test('a fenced broker only gives warnings', () => {
  const look = (id: number): Partial<AddressProbeResults> =>
    id === 2 ? unreached(id, { kind: 'refused' }) : {};
  const partition = { replicas: [1, 3], isr: [1, 3] };
  const findings = bad(factsOf({ fenced: [2], look, partition }));
  expect(findings.map(({ check, status }) => [check, status])).toEqual([
    ['advertised', 'warn'],
    ['brokers', 'warn'],
  ]);
});

test('two brokers that advertise the same address', () => {
  const facts = factsOf();
  const given = facts.given.map((one) => ({
    ...one,
    metadata: one.metadata && {
      ...one.metadata,
      brokers: one.metadata.brokers.map((broker) =>
        broker.id === 3 ? { ...broker, address: addressOf(2) } : broker,
      ),
    },
  }));
  const findings = runDoctorChecks({ ...facts, given }).filter(
    ({ check }) => check === 'advertised',
  );
  expect(findings.map(({ status }) => status)).toEqual(['ok', 'fail', 'fail']);
  const found = 'brokers 2 and 3 advertise the same address; broker 2 answers there';
  expect(findings.slice(1).map((finding) => finding.found)).toEqual([found, found]);
  expect(findings[1]?.change).toContain('change the address of broker 3');
  expect(findings[2]?.change).toContain(
    `its own address: set advertised.grpc of broker 3 to ${addressOf(3)}, where it is reachable`,
  );
});

test('an address that is advertised for another listener', () => {
  const advertised = [
    { listener: 'inside', address: addressOf(1) },
    { listener: 'outside', address: 'localhost:19091' },
  ];
  const facts = factsOf({ node: only(1, { listener: 'inside', advertised }) });
  const entry = facts.addresses.get(addressOf(1));
  const given = facts.given.map((one) => ({ ...one, address: 'localhost:19091' }));
  if (entry === undefined) throw new Error('there is no such address');
  const addresses = new Map([
    ...facts.addresses,
    ['localhost:19091', { ...entry, address: 'localhost:19091' }] as const,
  ]);
  const [finding] = runDoctorChecks({ ...facts, given, addresses }).filter(
    ({ check }) => check === 'advertised-name',
  );
  expect(finding).toMatchObject({
    status: 'warn',
    found:
      'broker 1 advertises it for listener outside, but it connects to listener inside, which redirects ' +
      'clients to broker-1:9093',
  });
});

test('a broker that answers at several addresses is listed with its advertised one', () => {
  const facts = factsOf();
  const entry = facts.addresses.get(addressOf(1));
  if (entry === undefined) throw new Error('there is no such address');
  const addresses = new Map([
    ...facts.addresses,
    ['name:1', { ...entry, address: 'name:1' }] as const,
  ]);
  const subjects = runDoctorChecks({ ...facts, addresses })
    .filter(({ check }) => check === 'round-trip')
    .map(({ subject }) => subject);
  expect(subjects).toEqual([1, 2, 3].map((id) => `broker ${id} at ${addressOf(id)}`));
});

test('a reachable listener is suggested before a changed address', () => {
  const advertised = [
    { listener: 'inside', address: addressOf(1) },
    { listener: 'outside', address: 'localhost:19091' },
  ];
  const inside = { listener: 'inside', advertised, interBrokerListener: 'inside' };
  const facts = factsOf({
    node: only(1, inside),
    look: (id) => (id === 1 ? {} : unreached(id, { kind: 'silent', waitedMs: 1500 })),
  });
  const entry = facts.addresses.get(addressOf(1));
  if (entry === undefined) throw new Error('there is no such address');
  const outside = nodeOf(1, { node: only(1, { ...inside, listener: 'outside' }) });
  const known: readonly AddressProbeResults[] = [
    { ...entry, address: 'name:1' },
    { ...entry, ...unreached(1, { kind: 'silent', waitedMs: 1500 }) },
  ];
  const given = facts.given.map((one) => ({ ...one, address: 'name:1' }));
  const withAll = (more: readonly AddressProbeResults[]): readonly DoctorFinding[] =>
    bad({
      ...facts,
      given,
      addresses: new Map(
        [...facts.addresses.values(), ...known, ...more].map((one) => [one.address, one]),
      ),
    }).filter(({ check }) => check.startsWith('advertised'));
  const set = 'set advertised.grpc of broker 1 to inside://name:1, outside://localhost:19091';
  const peers = ', if the other brokers can reach it there too';
  const alone = withAll([]);
  expect(alone[0]?.change).toContain(`firewalls`);
  expect(alone[0]?.change).toMatch(new RegExp(`; or ${set}, where it is reachable${peers}$`));
  expect(alone[1]?.change).toMatch(
    /to inside:\/\/HOST:PORT, an address where clients on this machine and the other/,
  );
  expect(alone[3]?.change).toContain(
    `${set}${peers}; otherwise add a separate listener for this network`,
  );
  const reached: AddressProbeResults = {
    ...entry,
    address: 'localhost:19091',
    service: { kind: 'relevo', node: outside },
  };
  // Its advertised address is not reachable, so clients that start there are redirected too.
  expect(withAll([{ ...reached, address: 'name:2' }]).at(-1)?.change).toMatch(/^set advertised/);
  const better =
    'use localhost:19091 instead: it connects to listener outside, whose advertised addresses are reachable from here';
  const findings = withAll([reached]);
  expect(findings).toHaveLength(4);
  for (const { change } of findings) expect(change).toMatch(new RegExp(`^${better}; or set `));
});

describe('clocks', () => {
  const sample = (sentMs: number, roundTripMs: number, clockMs: number): ClockSample => ({
    sentMs,
    roundTripMs,
    node: nodeDescription({ clockMs }),
  });

  test('the sample with the shortest round trip is used', () => {
    const skew = estimateClockSkew([
      sample(1000, 400, 9999),
      sample(2000, 20, 2110),
      sample(3000, 60, 1),
    ]);
    expect(skew).toEqual({ offsetMs: 100, uncertaintyMs: 11 });
    expect(estimateClockSkew([])).toBeUndefined();
  });

  const offBy = (offsets: readonly number[], roundTripMs = 2): readonly DoctorFinding[] =>
    runDoctorChecks(
      factsOf({
        samples: (id) => [
          {
            roundTripMs,
            node: nodeDescription({
              clockMs: 1_000_000 + roundTripMs / 2 + (offsets[id - 1] ?? 0),
            }),
          },
        ],
      }),
    ).filter(({ check }) => check === 'clock');

  const table: readonly (readonly [readonly number[], number, readonly string[]])[] = [
    [[0, 0, 0], 2, ['ok', 'ok', 'ok']],
    [[0, 490, -490], 2, ['ok', 'ok', 'ok']],
    [[0, 510, -510], 2, ['ok', 'warn', 'warn']],
    // Within the measurement error.
    [[0, 510, -510], 80, ['ok', 'ok', 'ok']],
    [[0, 9990, 10_010], 2, ['ok', 'warn', 'fail']],
  ];
  test.each(table)('off by %j ms, round trips of %d ms: %j', (offsets, roundTripMs, statuses) => {
    expect(offBy(offsets, roundTripMs).map(({ status }) => status)).toEqual(statuses);
  });

  test("if the brokers agree, this machine's clock is wrong", () => {
    expect(offBy([5000, 5010, 4990])[0]?.change).toContain("correct this machine's clock");
    expect(offBy([0, 5000, 0])[1]?.change).toContain("the clock of broker 2's machine");
    expect(offBy([-5000, 0, 0])[0]?.found).toBe(
      "its clock is 5000 ms behind this machine's (±2 ms)",
    );
  });
});

test.each([
  ['localhost:9093', { host: 'localhost', port: 9093 }],
  ['[::1]:9093', { host: '::1', port: 9093 }],
  ['::1:9093', undefined],
  ['localhost', undefined],
  ['localhost:0', undefined],
  ['localhost:65536', undefined],
])('%s as host and port', (address, parts) => {
  expect(parseHostPort(address)).toEqual(parts);
});

test('a broker with more replicas than tested gets a warning', () => {
  const withPartitions = (length: number): DoctorClusterFacts => {
    const facts = factsOf();
    for (const topic of facts.given[0]?.metadata?.topics.slice(0, 1) ?? [])
      Object.assign(topic, { partitions: Array.from({ length }, () => topic.partitions[0]) });
    return facts;
  };
  expect(bad(withPartitions(100_000))).toEqual([]);
  expect(bad(withPartitions(100_001))[0]).toMatchObject({ status: 'warn', subject: 'broker 1' });
});
