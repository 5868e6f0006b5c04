/** The users of the cases about rights, with their ACLs: simple ones, and random ones from a seed. */
import { createHash } from 'node:crypto';
import { aclFromKafkaBinding } from '@relevo/kafka-protocol/acl-bindings';
import { whyAclNeverMatches } from '@relevo/node/security/unmatchable-acls';
import { CREDENTIAL } from './login.ts';
import type { Scene } from './scene.ts';

/** Kafka's numbers. */
const TYPES = { topic: 2, group: 3, cluster: 4, transaction: 5 };
const ACTIONS = {
  all: 2,
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  clusterAction: 9,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
};
const SEEDS = 16;
const RULES_PER_TYPE = 6;
/**
 * A larger request can lock the rights of all users. On a busy machine, it then overtakes the
 * change of another user's case, which Relevo refuses as delayed (invariant K9).
 */
const ACLS_PER_REQUEST = 100;

interface Rule {
  readonly type: number;
  readonly action: number;
  readonly denies?: boolean;
  /** The last two match nothing. Default: wildcard. */
  readonly pattern?: 'wildcard' | 'literal' | 'prefix' | 'prefix as a literal' | '* as a prefix';
  readonly host?: string;
  /** Default: the user. */
  readonly principal?: string | undefined;
}

const everywhere = (action: number): Rule[] =>
  Object.values(TYPES).map((type) => ({ type, action }));
const allBut = (...denied: readonly Rule[]): Rule[] => [
  ...everywhere(ACTIONS.all),
  ...denied.map((rule) => ({ ...rule, denies: true })),
];

function generated(seed: number): Rule[] {
  let drawn = 0;
  const oneOf = <const Item>(...items: readonly Item[]): Item =>
    items[
      createHash('sha256').update(`${seed} ${drawn++}`).digest().readUInt32BE() % items.length
    ] as Item;
  const ruleOn = (type: number): Rule => {
    const pattern =
      type === TYPES.cluster
        ? 'literal'
        : oneOf(
            'wildcard',
            'literal',
            'prefix',
            oneOf('prefix', 'prefix as a literal', '* as a prefix'),
          );
    // Such a rule for everybody would reach the cases of other users. So would the right to write to any topic.
    const action = oneOf(ACTIONS.all, ACTIONS.read, ACTIONS.write, ...Object.values(ACTIONS));
    const denies = oneOf(true, false, false, false);
    const writes = type === TYPES.topic && !denies && [ACTIONS.all, ACTIONS.write].includes(action);
    const isShared =
      type === TYPES.cluster || pattern === 'wildcard' || pattern === '* as a prefix' || writes;
    const principal = oneOf(
      undefined,
      undefined,
      isShared ? undefined : 'User:*',
      oneOf(undefined, 'User:other', 'Group:*'),
    );
    return {
      type,
      pattern,
      action,
      denies,
      principal,
      host: oneOf('*', '*', '*', '127.0.0.1', '127.0.0.1', '192.0.2.7'),
    };
  };
  return Object.values(TYPES).flatMap((type) =>
    Array.from({ length: RULES_PER_TYPE }, () => ruleOn(type)),
  );
}

export const USERS: ReadonlyMap<string, readonly Rule[]> = new Map<string, readonly Rule[]>([
  ['nobody', []],
  ...Object.entries(ACTIONS).map(([name, action]) => [name, everywhere(action)] as const),
  ...Object.entries(TYPES).map(
    ([name, type]) => [`no-${name}`, allBut({ type, action: ACTIONS.all })] as const,
  ),
  ['no-describe', allBut(...everywhere(ACTIONS.describe))],
  [
    'blind',
    allBut(
      { type: TYPES.topic, action: ACTIONS.describe },
      { type: TYPES.cluster, action: ACTIONS.all },
    ),
  ],
  ...Array.from({ length: SEEDS }, (_, seed) => [`seed${seed}`, generated(seed)] as const),
]);

/** Creates the user `name` with the rules of `user`, for these scenes. All their names start with `name`. */
export async function createUser(
  admin: Scene,
  user: string,
  name: string,
  scenes: readonly Scene[],
): Promise<void> {
  const literals = {
    [TYPES.topic]: [
      `${name}-records`,
      `${name}-transactions`,
      ...scenes.map((scene) => `${scene.name}-topic`),
    ],
    [TYPES.group]: scenes.map(({ group }) => group),
    [TYPES.transaction]: scenes.map(({ transactionalId }) => transactionalId),
  };
  const all = (USERS.get(user) ?? []).flatMap(({ type, pattern = 'wildcard', ...rule }) => {
    const names = {
      wildcard: ['*'],
      literal: literals[type] ?? [],
      prefix: [`${name}-`],
      'prefix as a literal': [`${name}-`],
      '* as a prefix': ['*'],
    };
    return (type === TYPES.cluster ? ['kafka-cluster'] : names[pattern]).map((resourceName) => ({
      resourceType: type,
      resourceName,
      resourcePatternType: pattern.endsWith('prefix') ? 4 : 3,
      principal: rule.principal ?? `User:${name}`,
      host: rule.host ?? '*',
      operation: rule.action,
      permissionType: rule.denies === true ? 2 : 3,
    }));
  });
  // Relevo refuses the others. Kafka's answers were recorded with them, which shows that they match nothing.
  const creations = all.filter((one) => whyAclNeverMatches(aclFromKafkaBinding(one)) === undefined);
  for (let at = 0; at < creations.length; at += ACLS_PER_REQUEST)
    await admin.must('CreateAcls', { creations: creations.slice(at, at + ACLS_PER_REQUEST) });
  await admin.must('AlterUserScramCredentials', { upsertions: [{ name, ...CREDENTIAL }] });
  await admin.caughtUp();
  await admin.end();
}
