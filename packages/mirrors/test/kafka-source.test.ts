/** What a healthy broker cannot be made to do. `test/cluster/security/mirror-source*` uses real ones. */
import type { InjectableIoPorts, Socket } from '@relevo/base/ports';
import { FrameReader, readRequestHeader, responseFrame } from '@relevo/kafka-protocol/frames';
import { apiVersionsResponse } from '@relevo/kafka-protocol/gen/api-versions-response';
import * as apis from '@relevo/kafka-protocol/gen/apis';
import type { FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import { fetchResponse, partitionData } from '@relevo/kafka-protocol/gen/fetch-response';
import type { PartitionData } from '@relevo/kafka-protocol/gen/fetch-response';
import { metadataResponse } from '@relevo/kafka-protocol/gen/metadata-response';
import { saslAuthenticateResponse } from '@relevo/kafka-protocol/gen/sasl-authenticate-response';
import { mirrorDefinition, mirrorSource, mirrorTls } from '@relevo/rpc/gen/client/mirrors';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import { signForMsk } from '@relevo/runtime/msk-signer';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, onTestFinished, test, vi } from 'vitest';
import { AclSync } from '#compiled/acl-sync';
import { redactedMirrorDefinition } from '#compiled/mirror-definitions';
import { KafkaMirrorSource } from '#compiled/source/kafka-source';

const ORDERS = { topic: 'orders', topicId: 'AAAAAAAAAAAAAAAAAAAABA', leader: 1, leaderEpoch: 7 };
const LIMITS = { maxWaitMs: 500, maxBytes: 1000, partitionMaxBytes: 1000 };
const LOGIN = { mechanism: 'PLAIN', username: 'ann', password: 'secret' };

class Peer {
  readonly world = new SimulationWorld({ seed: 'source' });
  readonly sockets: Socket[] = [];
  readonly fetches: FetchRequest[] = [];
  readonly logins: string[] = [];
  /** The error messages for the next logins. */
  refusals: string[] = [];
  fetchVersion = 17;
  clusterId = 'old';
  throttleTimeMs = 0;
  data: Partial<PartitionData> = {};
  sendRecords = (socket: Socket, frame: Buffer): unknown => socket.send([frame]);

  answer(socket: Socket, frame: Uint8Array): void {
    const serve = <In, Out>(api: apis.ApiMessages<In, Out>, handle: (request: In) => Out) => {
      if (frame[1] !== api.key) return;
      const { bodyAt, version, correlationId } = readRequestHeader(
        frame,
        () => api.request.flexibleFrom,
      );
      const response = handle(api.request.decodeFrom(frame, bodyAt, version));
      const parts = responseFrame(api.response, response, version, correlationId);
      if (api.key === 1) this.sendRecords(socket, Buffer.concat(parts));
      else socket.send(parts);
    };
    const apiKeys = [1, 3, 17, 36].map((apiKey) => ({
      apiKey,
      minVersion: 0,
      maxVersion: this.fetchVersion,
    }));
    const brokers = [{ nodeId: 1, host: 'kafka', port: 9092, rack: null }];
    serve(apis.ApiVersionsApi, () => apiVersionsResponse({ apiKeys }));
    serve(apis.MetadataApi, () => metadataResponse({ brokers, clusterId: this.clusterId }));
    serve(apis.SaslHandshakeApi, () => ({ errorCode: 0, mechanisms: [] }));
    serve(apis.SaslAuthenticateApi, ({ authBytes }) => {
      this.logins.push(Buffer.from(authBytes).toString());
      const errorMessage = this.refusals.shift();
      if (errorMessage) return saslAuthenticateResponse({ errorCode: 58, errorMessage });
      if (this.logins.at(-1)?.includes('auth=Bearer'))
        return saslAuthenticateResponse({ sessionLifetimeMs: 1_000 });
      const nonce = /^n,,.*,r=(.*)/.exec(Buffer.from(authBytes).toString())?.[1];
      const text = nonce ? `r=${nonce}x,s=c2FsdA==,i=4096` : 'v=Z3Vlc3M=';
      return saslAuthenticateResponse({ authBytes: Buffer.from(text), sessionLifetimeMs: 10_000 });
    });
    serve(apis.FetchApi, (request) => {
      this.fetches.push(request);
      const responses = request.topics.map((topic) => ({
        ...topic,
        partitions: topic.partitions.map((one) =>
          partitionData({ partitionIndex: one.partition, ...this.data }),
        ),
      }));
      const { throttleTimeMs } = this;
      return fetchResponse(throttleTimeMs > 0 ? { throttleTimeMs } : { responses });
    });
  }
}

function scenario(
  name: string,
  run: (peer: Peer, source: KafkaMirrorSource, ports: InjectableIoPorts) => Promise<void>,
  settings: Partial<MirrorSource> = {},
): void {
  test(name, async () => {
    const peer = new Peer();
    const boot = (host: string) =>
      new Promise<InjectableIoPorts>((done) => peer.world.process(host).boot(done));
    await peer.world.run(async () => {
      const [server, ports] = [await boot('kafka'), await boot('relevo')];
      peer.world.network.setHostUp('dead', false);
      await server.sockets.listen('kafka:9092', (socket) => {
        peer.sockets.push(socket);
        const reader = new FrameReader(10_000, (frame) => peer.answer(socket, frame));
        return { onBytes: (bytes) => reader.push(bytes), onEnd: () => undefined };
      });
      const all = mirrorSource({ bootstrap: ['kafka:9092'], ...settings });
      await run(peer, new KafkaMirrorSource(all, ports, 'old'), ports);
    });
  });
}

const read = (source: KafkaMirrorSource, partitions = [0]) =>
  source.fetch(
    1,
    partitions.map((partition) => ({ ...ORDERS, partition, offset: 9, lastEpoch: 5 })),
    LIMITS,
  );

function entry(size: number, magic: number): Buffer {
  const bytes = Buffer.alloc(size, magic);
  bytes.writeInt32BE(size - 12, 8);
  return bytes;
}

for (const version of [12, 17]) {
  scenario(
    `Fetch ${version} has both epochs, and gives whole batches of any format`,
    async (peer, source) => {
      peer.fetchVersion = version;
      const batches = Buffer.concat([entry(70, 2), entry(34, 1)]);
      for (const rest of [0, 5, 12, 69]) {
        peer.data = { records: Buffer.concat([batches, entry(70, 2).subarray(0, rest)]) };
        expect(await read(source)).toMatchObject([{ batches }]);
      }
      expect(peer.fetches[0]?.topics[0]).toMatchObject({
        ...(version === 12 ? { topic: 'orders' } : { topicId: ORDERS.topicId }),
        partitions: [{ currentLeaderEpoch: 7, lastFetchedEpoch: 5, fetchOffset: 9 }],
      });
      expect(peer.sockets).toHaveLength(1);
    },
  );
}

scenario('a partition without records says why', async (peer, source) => {
  for (const [data, expected] of [
    [{ errorCode: 999 }, /refused.*error 999/],
    [{ preferredReadReplica: 2 }, /refused.*replica.selector.class/],
    [{ records: Buffer.alloc(80) }, /refused.*CORRUPT_MESSAGE/],
    [{ divergingEpoch: { epoch: 4, endOffset: 0 } }, /diverging","endOffset":0/],
  ] as const) {
    peer.data = data;
    expect(JSON.stringify(await read(source))).toMatch(expected);
  }
});

scenario('a huge batch fails only its own partition', async (peer, source) => {
  peer.sendRecords = (socket, frame) => {
    if (peer.fetches.at(-1)?.topics[0]?.partitions.some((one) => one.partition === 1))
      frame.writeInt32BE(2 ** 30);
    socket.send([frame]);
  };
  const queued = await Promise.all([1, 1, 1, 1, 0].map((one) => read(source, [one])));
  expect(queued.at(-1)).toMatchObject([{ kind: 'records' }]);
  expect(await read(source, [0, 1, 2])).toMatchObject([
    { kind: 'records' },
    { code: 'MESSAGE_TOO_LARGE' },
    { kind: 'records' },
  ]);
});

scenario(
  'a slow response arrives, and silence fails all waiting calls in time',
  async (peer, source, { clock }) => {
    peer.sendRecords = async (socket, frame) => {
      for (const byte of frame) {
        await peer.world.sleep(10_000);
        socket.send([Uint8Array.of(byte)]);
      }
    };
    expect(await read(source)).toMatchObject([{ kind: 'records' }]);
    peer.sendRecords = () => undefined;
    const startMs = clock.monotonicMs();
    const errors = await Promise.all(Array.from({ length: 30 }, () => read(source).catch(String)));
    for (const error of errors) expect(error).toContain('kafka:9092 has not answered');
    expect(clock.monotonicMs() - startMs).toBeLessThan(17_000);
  },
);

scenario(
  'a throttled client waits, also if its login ends meanwhile',
  async (peer, source, { clock }) => {
    peer.throttleTimeMs = 40_000;
    expect(await read(source)).toEqual([{ kind: 'throttled' }]);
    const startMs = clock.monotonicMs();
    await source.metadata();
    expect(clock.monotonicMs() - startMs).toBeLessThan(1_000);
    await read(source);
    expect(clock.monotonicMs() - startMs).toBeGreaterThan(39_000);
    const waiting = read(source).catch(String);
    await peer.world.sleep(100);
    source.close();
    expect(await waiting).toContain('no longer in use');
    expect(clock.monotonicMs() - startMs).toBeLessThan(42_000);
  },
  LOGIN,
);

scenario(
  'an expiring login and an idle close are no failures',
  async (peer, source) => {
    await read(source);
    await peer.world.sleep(9_000);
    await read(source);
    peer.sockets[1]?.destroy();
    await read(source);
    expect(peer.sockets).toHaveLength(3);
  },
  LOGIN,
);

scenario(
  'dead addresses cost no time, and each connection checks the cluster',
  async (peer, source, { clock }) => {
    const startMs = clock.monotonicMs();
    await read(source);
    expect(clock.monotonicMs() - startMs).toBeLessThan(1_000);
    peer.clusterId = 'other';
    peer.sockets[0]?.destroy();
    await expect(read(source)).rejects.toThrow('is in the cluster other, not in old');
    await expect(source.metadata()).rejects.toThrow('is in the cluster other, not in old');
  },
  { bootstrap: ['dead:9092', 'kafka:9', 'kafka:9092'] },
);

scenario('an old Kafka is refused', async (peer, source) => {
  peer.fetchVersion = 10;
  await expect(source.metadata()).rejects.toThrow('Kafka 2.3 or later');
});

scenario(
  'a server that does not know the password is refused',
  async (_, source) => {
    await expect(source.metadata()).rejects.toThrow('cannot prove');
  },
  { ...LOGIN, mechanism: 'SCRAM-SHA-256' },
);

scenario(
  'a mirror without its credentials does not connect',
  async (peer, source) => {
    await expect(source.metadata()).rejects.toThrow('relevo mirror alter');
    expect(peer.sockets).toEqual([]);
  },
  { isRedacted: true },
);

scenario('a source without the API for ACLs is refused only with --acls', async (_, source) => {
  const copy = new AclSync({ image: () => ({ credentials: new Map() }) } as never);
  const check = (acls: boolean) => copy.check({ source, options: { acls } } as never, new Set());
  const { warnings, blockers } = await check(false);
  expect([warnings.at(-1), blockers]).toEqual([expect.stringContaining('only with --acls'), []]);
  expect((await check(true)).blockers).toEqual([expect.stringContaining('leave out --acls')]);
});

scenario(
  'a token goes with its extensions, and is kept while its endpoint is down',
  async (peer, _, ports) => {
    let [status, requests] = [200, 0];
    const postForm = async () => ({
      status,
      location: undefined,
      text: `{"access_token":"t${++requests}","expires_in":"100"}`,
    });
    const login = {
      ...LOGIN,
      mechanism: 'OAUTHBEARER',
      tokenUrl: 'https://login',
      extensions: ['a=1', 'b=2'],
    };
    const source = new KafkaMirrorSource(mirrorSource({ bootstrap: ['kafka:9092'], ...login }), {
      ...ports,
      sourceLogins: { postForm, signForMsk },
    });
    const after = (ms: number) =>
      peer.world
        .sleep(ms)
        .then(() => source.metadata())
        .then(() => peer.logins.at(-1), String);
    expect(await after(1)).toBe('n,,\u0001auth=Bearer t1\u0001a=1\u0001b=2\u0001\u0001');
    status = 500;
    expect(await after(85_000)).toContain('Bearer t1');
    for (const ms of [20_000, 1]) expect(await after(ms)).toContain('HTTP 500');
    status = 200;
    expect(await after(6_000)).toContain('Bearer t4');
  },
);

const KEYS = { username: 'AKIDEXAMPLE', password: 'secret', awsSessionToken: 'a/b+c=' };
/** Amazon's aws-msk-iam-sasl-signer-js 1.0.3 gives these signed parameters for `KEYS`. */
const SIGNED = {
  host: 'kafka.eu-west-1.amazonaws.com',
  action: 'kafka-cluster:Connect',
  'x-amz-algorithm': 'AWS4-HMAC-SHA256',
  'x-amz-credential': 'AKIDEXAMPLE/20231114/eu-west-1/kafka-cluster/aws4_request',
  'x-amz-date': '20231114T221320Z',
  'x-amz-expires': '900',
  'x-amz-security-token': 'a/b+c=',
  'x-amz-signedheaders': 'host',
  'x-amz-signature': '52f5a34112ee70de845b90da35b0f0ba220659661f19c91ed7fa7d80fc3dc51d',
};

/** Every address leads to the simulated peer. */
const mskSource = (
  ports: InjectableIoPorts,
  settings: Partial<MirrorSource>,
  awsIdentityHosts: string[] = [],
) =>
  new KafkaMirrorSource(
    mirrorSource({
      bootstrap: [`${SIGNED.host}:9098`],
      mechanism: 'AWS_MSK_IAM',
      tls: mirrorTls(),
      ...settings,
    }),
    {
      ...ports,
      awsIdentityHosts,
      sockets: {
        ...ports.sockets,
        connect: (_, ms, connected) => ports.sockets.connect('kafka:9092', ms, connected),
      },
      sourceLogins: {
        postForm: vi.fn(),
        signForMsk: (request) => signForMsk({ ...request, wallMs: 17e11 }),
      },
    },
  );

scenario("a login with keys has the signature of Amazon's library", async (peer, _, ports) => {
  await mskSource(ports, KEYS).metadata();
  expect(JSON.parse(peer.logins[0])).toEqual({
    ...SIGNED,
    version: '2020_10_22',
    'user-agent': 'relevo',
  });
  expect(
    redactedMirrorDefinition(mirrorDefinition({ source: mirrorSource(KEYS) })).source,
  ).toMatchObject({
    password: '',
    awsSessionToken: '',
    isRedacted: true,
  });
});

scenario("only listed and verified hosts get the brokers' own identity", async (peer, _, ports) => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true');
  vi.stubEnv('AWS_PROFILE', undefined);
  vi.stubEnv('AWS_ACCESS_KEY_ID', KEYS.username);
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', KEYS.password);
  vi.stubEnv('AWS_SESSION_TOKEN', KEYS.awsSessionToken);
  for (const hosts of [[], ['amazonaws.com'], ['*.west-1.amazonaws.com']])
    await expect(mskSource(ports, {}, hosts).metadata()).rejects.toThrow(
      'mirror.aws.identity.hosts',
    );
  for (const tls of [undefined, mirrorTls({ ca: 'own' }), mirrorTls({ skipsHostCheck: true })])
    await expect(mskSource(ports, { tls }, [SIGNED.host]).metadata()).rejects.toThrow('SASL_SSL');
  expect(peer.sockets).toEqual([]);
  // The peer advertises a host that is not listed.
  await expect(read(mskSource(ports, {}, ['*.eu-west-1.amazonaws.com']))).rejects.toThrow(
    'kafka:9092 gets no login',
  );
  expect(peer.logins.map((one) => JSON.parse(one))).toMatchObject([SIGNED]);
});

scenario(
  "MSK's limit on new connections is waited out, and not blamed on the keys",
  async (peer, _, ports) => {
    const logInAfter = (times: number, refusal: string) => {
      peer.refusals = Array(times).fill(`[c4c1210b-9221]: ${refusal}`);
      return mskSource(ports, KEYS).metadata();
    };
    const startMs = ports.clock.monotonicMs();
    await logInAfter(2, 'Too many connects');
    expect(ports.clock.monotonicMs() - startMs).toBeGreaterThan(2000);
    await expect(logInAfter(99, 'Too many connects')).rejects.toThrow('limits new IAM connections');
    await expect(logInAfter(1, 'Access denied')).rejects.toThrow('check the keys');
  },
);
