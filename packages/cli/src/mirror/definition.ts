/** The options of `relevo mirror create` and `alter`, and the definition that they make. */
import { Option, type Command } from 'commander';
import type { MirrorDefinition, MirrorStatus } from '@relevo/client';
import { readClientProperties } from '../client-properties.ts';
import { integerOptionParser, type ProcessHost } from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { quantityOptionParser } from '../quantity-options.ts';

const FIELDS = {
  topics: 'topics',
  exclude: 'excludedTopics',
  groups: 'groups',
  excludeGroups: 'excludedGroups',
  followLogStart: 'followLogStart',
  acls: 'acls',
  rate: 'bytesPerSecond',
  replicationFactor: 'replicationFactor',
  refresh: 'refreshMs',
};

export interface MirrorDefinitionFlags extends Readonly<Record<string, unknown>> {
  readonly from?: readonly string[];
  readonly commandConfig?: string;
  readonly registry?: string | false;
}

/** Splits an option's value at commas, except those within a regular expression, as in `a{1,3}`, `[,;]` or `\,`. */
const commaList = (text: string, before: readonly string[] = []): readonly string[] =>
  [...before, ...(text.match(/(?:\\.|\{[^}]*\}|\[[^\]]*\]|[^,])+/g) ?? [])]
    .map((item) => item.trim())
    .filter(Boolean);

/** Parses patterns, and refuses globs: as a regular expression, `shop*` would silently miss "shop.orders". */
export function parseRegexListRejectingGlobs(
  text: string,
  before?: readonly string[],
): readonly string[] {
  const glob = commaList(text).find((one) => /^[\w.*-]*[\w-]\*[\w.*-]*$/.test(one));
  if (glob === undefined) return commaList(text, before);
  const meant = glob.replaceAll(/\.?\*/g, '.*');
  throw usageError(`a pattern is a regular expression: write "${meant}" for "${glob}"`);
}

const rate = (text: string): number =>
  quantityOptionParser(0, 1e12, 'bytes')(text.replace(/\/s$/, ''));

export const withMirrorDefinitionOptions = (command: Command): Command =>
  command
    .addHelpText('after', '\n"TLS and login" is for this cluster, --command-config for the source.')
    .option('--from <addresses>', "host:port of some of the source's Kafka listeners", commaList)
    .option('--command-config <file>', "a client.properties with the source's TLS and login")
    .option(
      '--topics <patterns>',
      'copy these topics, also future ones',
      parseRegexListRejectingGlobs,
    )
    .option('--exclude <patterns>', 'but not these topics', parseRegexListRejectingGlobs)
    .option(
      '--groups <patterns>',
      'copy the offsets of these groups (default: all)',
      parseRegexListRejectingGlobs,
    )
    .option('--exclude-groups <patterns>', 'but not of these groups', parseRegexListRejectingGlobs)
    .addOption(
      new Option(
        '--follow-log-start [patterns]',
        'these topics go on if unread records are deleted',
      )
        .preset('*')
        .argParser(parseRegexListRejectingGlobs),
    )
    .option('--acls', 'copy ACLs')
    .option('--no-acls', 'do not copy ACLs (the default)')
    .option(
      '--registry <urls>',
      'copy schemas from any of these (default: schema.registry.url in the file, or "source": the registry of a Relevo source)',
    )
    .option('--no-registry', 'do not copy schemas')
    .option('--rate <bytes>', 'read at most this much per second, such as 50MiB; 0: no limit', rate)
    .option(
      '--replication-factor <n>',
      'for new topics; 0: the default',
      integerOptionParser(0, 32_767),
    )
    .option(
      '--refresh <duration>',
      'how often to look for new topics, settings and group offsets (default: 5s)',
      quantityOptionParser(0, 3_600_000, 'ms'),
    );

/** Builds a mirror's definition from CLI options. When altering a mirror, `stored` supplies omitted values. */
export async function mirrorDefinitionFrom(
  { env }: ProcessHost,
  given: MirrorDefinitionFlags,
  stored?: MirrorStatus['definition'],
): Promise<{ readonly parts: MirrorDefinition; readonly warnings: readonly string[] }> {
  const { from, commandConfig: path, registry: url } = given;
  if ([...(from ?? []), url || ''].some((address) => address.includes('@')))
    throw usageError('others can see a login in an address: put it into the --command-config file');
  const file =
    path === undefined ? undefined : await readClientProperties(expandHomeInPathOption(path, env));
  const warnings = [...(file?.warnings ?? [])];

  const bootstrap =
    from ?? [file, stored].map((one) => one?.source?.bootstrap).find((one) => one?.length);
  const source = (from ?? file) && { ...(file ?? stored)?.source, bootstrap: bootstrap ?? [] };
  if (source && stored?.source?.tls && !source.tls)
    warnings.push('the source is now read without TLS');
  if (source && stored?.source?.mechanism && !source.mechanism)
    warnings.push('the source is now read without a SASL login');

  // Do not add a schema registry to an existing mirror just because the --command-config file names
  // one. The user may have passed that file only to update a password.
  const isFromFile = file?.registry && (stored === undefined || stored.registry !== undefined);
  const known = isFromFile ? [file, stored].find((one) => one?.registry?.url)?.registry : undefined;
  const [address, ...otherUrls] =
    url === undefined ? [known?.url ?? '', ...(known?.otherUrls ?? [])] : commaList(url || '');
  // A Relevo source's own registry is read with the login of the source.
  const isOwn = address === 'source';
  const registry = address
    ? { ...(isOwn ? {} : (file?.registry ?? stored?.registry)), url: address, otherUrls }
    : undefined;
  if (
    registry &&
    !isOwn &&
    stored?.registry?.isRedacted &&
    !registry.authorization &&
    !registry.tls?.key
  )
    warnings.push('the registry is now read without a login');
  if (source?.isRedacted || registry?.isRedacted) {
    const whose = source?.isRedacted ? 'source' : 'registry';
    throw usageError(
      `the stored login is never sent to a new address: add --command-config with the TLS and login of the ${whose}`,
    );
  }

  const changes = Object.entries(FIELDS).flatMap(([flag, field]) =>
    given[flag] === undefined ? [] : [[field, given[flag]] as const],
  );
  const options =
    changes.length > 0 ? { ...stored?.options, ...Object.fromEntries(changes) } : undefined;
  const isRemoved = url === false || url === '';
  return { parts: { source, registry: isRemoved ? {} : registry, options }, warnings };
}
