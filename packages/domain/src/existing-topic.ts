/** Compares a topic that exists with the settings with which somebody wanted to create it. */
import { retentionLimit } from './retention-settings.ts';

const POLICY = 'cleanup.policy';
const LIMITS = ['retention.ms', 'retention.bytes'];

/** A setting of a topic, with the brokers that have another default for it. */
interface Setting {
  readonly name: string;
  readonly value: string;
  readonly isDefault: boolean;
  readonly brokers: readonly { readonly value: string }[];
}

/**
 * Says why an existing topic deletes records that a topic with the `asked` settings would keep for
 * ever, and gives the command that alters it. Undefined if it does not, or if `settings` is empty.
 * A limit that is only lower than the one asked for passes, because operators tune those.
 */
export function existingTopicRefusal(
  topic: string,
  asked: ReadonlyMap<string, string>,
  settings: readonly Setting[],
): string | undefined {
  const limitOf = (name: string): string | undefined => {
    const found = settings.find((setting) => setting.name === name);
    const all = found === undefined ? [] : [found, ...(found.isDefault ? found.brokers : [])];
    return all.find(({ value }) => retentionLimit(name, value) !== Infinity)?.value;
  };
  const policy = settings.find(({ name }) => name === POLICY)?.value ?? '';
  const askedPolicy = asked.get(POLICY)?.toLowerCase() ?? 'delete';
  const limited = policy.includes('delete')
    ? LIMITS.filter((name) => limitOf(name) !== undefined)
    : [];
  const refusal = (has: string, set: readonly string[]): string =>
    `topic "${topic}" already exists with ${has}, so it deletes records that were meant to stay; to alter it, run: ` +
    `relevo topic alter ${topic} ${set.map((pair) => `--config ${pair}`).join(' ')}`;
  const limitsText = (names: readonly string[]): string =>
    names.map((name) => `${name}=${limitOf(name)}`).join(' and ');
  // Compaction removes replaced values, so the command needs --execute.
  if (askedPolicy.includes('compact') && !askedPolicy.includes('delete') && limited.length > 0)
    return `${refusal(`${POLICY}=${policy} and ${limitsText(limited)}`, [`${POLICY}=compact`])} --execute`;
  const unlimited = LIMITS.filter(
    (name) => retentionLimit(name, asked.get(name) ?? '') === Infinity,
  );
  const lifted = unlimited.map((name) => `${name}=-1`);
  if (
    unlimited.includes('retention.ms') &&
    policy.includes('compact') &&
    !askedPolicy.includes('compact')
  )
    return refusal(`${POLICY}=${policy}`, [`${POLICY}=delete`, ...lifted]);
  const broken = unlimited.filter((name) => limited.includes(name));
  return broken.length > 0 ? refusal(limitsText(broken), lifted) : undefined;
}
