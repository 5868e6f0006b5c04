/**
 * Copies the source's schema registry, keeping its schema ids. Each sync lists all versions, and
 * then reads the subjects whose versions have changed. The list of versions shows neither settings
 * nor soft deletions, so subjects are also reread round-robin. All subjects are reread after a
 * change of the mirror, such as a promotion (which makes its topics writable).
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import { isTopicStillMirrored, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import { replayMetadataRecords } from '@relevo/controller/replay';
import {
  SUBJECT_MIRROR_SETTING,
  SUBJECT_SETTINGS,
  mirrorOfSubject,
  subjectSettingsOf,
  subjectNames,
  schemasByIdOrDigest,
} from '@relevo/controller/schemas/lookups';
import { invalidSchemaError } from '@relevo/controller/schemas/registry-error';
import {
  SCHEMA_ID_MAX,
  isLocalSubject,
  planSchemaChange,
} from '@relevo/controller/schemas/schema-commands';
import type { MirroredSubjectCopy } from '@relevo/controller/schemas/schema-commands';
import type { SchemaRegistryHttpGet } from '@relevo/domain/registry-get';
import { schemaContextOfSubject, unqualifiedSubject } from '@relevo/domain/schema-contexts';
import type { MirrorRegistry } from '@relevo/rpc/gen/client/mirrors';
import type { SourceRegistry } from '@relevo/rpc/gen/cluster/mirror-source';
import {
  RemoteRegistryError,
  fetchSchemaIds,
  readRemoteSchemaRegistry,
  shadowedSubjectWarnings,
  subjectVersionText,
} from '@relevo/schema/remote-registry';
import type {
  GetJson,
  RemoteSchemaRegistrySnapshot,
  RemoteSchemaVersion,
} from '@relevo/schema/remote-registry';
import type {
  AuthorizerAndAuditLog,
  MirrorPrincipalFactory,
  MirrorControllerCalls,
  MetadataCatchUpWaiter,
  SchemaParser,
} from './broker-services.ts';
import { abridgedList, mirrorAuditIdentity, formatMessageWithNames } from './copy-support.ts';
import type { MirrorValidationFindings, MirrorLink } from './mirror-link.ts';
import { findResourcesNotOwnedByMirror } from './local-resources.ts';
import { missingSchemaWarnings } from './missing-schemas.ts';
import { SCHEMA_ID_GAP, schemaIdToSkipTo } from './schema-ids.ts';
import type { SourceSchemaIds } from './schema-ids.ts';
import {
  isOwnRegistry,
  listOwnRegistry,
  ownRegistryReader,
  supportsOwnRegistry,
} from './source-registry.ts';
import type { RegistryReader } from './source-registry.ts';
import { seemsToHaveRegistry } from './source-topics.ts';
import { MirrorSourceError } from './source/source.ts';

const SUBJECTS_PER_TURN = 8;
const TURN_MS = 5_000;
/** Limits the load on the source's registry: if rereading subjects takes 1 s, the next reread waits 9 s. */
const TURN_GAP_FACTOR = 9;
const NO_CHANGE: MirroredSubjectCopy = {
  schema: undefined,
  version: 0,
  deleted: false,
  settings: new Map(),
  lastId: 0,
};

export interface SchemaSyncDeps extends Pick<InjectableIoPorts, 'clock' | 'random'> {
  readonly registryGet: SchemaRegistryHttpGet | undefined;
  readonly image: () => ClusterImage;
  readonly freshness: MetadataCatchUpWaiter;
  readonly controller: MirrorControllerCalls;
  readonly access: AuthorizerAndAuditLog;
  readonly callerFor: MirrorPrincipalFactory;
  readonly schemaParser: SchemaParser;
  readonly threadBudget: EventLoopTimeBudget;
}

interface Progress {
  readonly changeId: string;
  /**
   * The source's subjects as they were last read. The one that was read longest ago comes first.
   */
  readonly subjects: Map<string, { readonly versions: string; readonly problems: Problem[] }>;
  nextTurnMs: number;
  /** The time that the last schema sync spent on reading and copying subjects, after it had listed them. */
  subjectsMs?: number;
}

interface Problem {
  readonly subject: string;
  readonly text: string;
  /** Whether the schema's id or version already means a different schema in this cluster. */
  readonly isClash: boolean;
  /** Whether the subject is left unchanged because it is another team's. It is reread once it no longer is. */
  readonly isKept?: boolean;
  /** The topic whose records would need the schema. It is absent if the problem is only a warning. */
  readonly topic?: string;
}

export class SchemaSync {
  readonly #deps: SchemaSyncDeps;
  readonly #progress = new Map<string, Progress>();
  /** For each mirror, the URL of its registry that has answered last. */
  readonly #lastUrls = new Map<string, string>();

  constructor(deps: SchemaSyncDeps) {
    this.#deps = deps;
  }

  async check(link: MirrorLink, topics: ReadonlySet<string>): Promise<MirrorValidationFindings> {
    if (link.registry === undefined) {
      const warning = 'if the source has schemas, they are copied only with --registry URL';
      return {
        warnings: (await seemsToHaveRegistry(link.source, topics)) ? [warning] : [],
        blockers: [],
      };
    }
    const remote = await this.#withRegistry(
      link,
      link.registry,
      await this.#listed(link),
      ({ read }) => read(() => true),
    );
    const { warnings, blockers } = findingsOf(await this.#apply(link, remote, topics), topics);
    const last = highest(remote.versions.map(({ id }) => id));
    const contexts = [...remote.defaults.keys()];
    const taken = [...this.#deps.image().schemas.values()]
      .flatMap((bucket) => [...bucket])
      .filter(([, byContext]) => contexts.some((context) => byContext.has(context)))
      .filter(([id]) => id > last && id < last + SCHEMA_ID_GAP);
    const more = [
      ...formatMessageWithNames(
        'the mirror stops when the source uses one of these schema ids, which are taken here',
        taken.map(([id]) => String(id)),
      ),
      ...formatMessageWithNames('these parts of the registry are not copied', remote.unsupported),
      ...abridgedList(shadowedSubjectWarnings(remote.versions)),
    ];
    const wayOut =
      blockers.length > 0 ? ['to copy the records without their schemas, add --no-registry'] : [];
    return { warnings: [...warnings, ...more], blockers: [...blockers, ...wayOut] };
  }

  /**
   * Copies what has changed in the source's registry, and returns warnings. Rejects if records may
   * need a schema that is missing here.
   */
  async copy(link: MirrorLink): Promise<string[]> {
    const image = this.#deps.image();
    // A new feature level may allow schemas that could not be copied before.
    const changeId = `${image.mirrors.get(link.name)?.changeId} ${finalizedFeatureLevel(image.features, METADATA_VERSION)}`;
    const last = this.#progress.get(link.name);
    const progress: Progress =
      last?.changeId === changeId ? last : { changeId, subjects: new Map(), nextTurnMs: 0 };
    this.#progress.set(link.name, progress);
    const listed = await this.#listed(link);
    await this.skipSourceIds(link, listed);
    if (link.registry !== undefined)
      await this.#withRegistry(link, link.registry, listed, (reader) =>
        this.#round(link, reader, progress),
      );
    // The mirror does not copy schemas. If it did earlier, remove its name from the subjects that
    // it copied.
    else
      for (const subject of subjectNames(image).filter(
        (one) => mirrorOfSubject(image, one) === link.name,
      ))
        await this.#commit(link, subject, {
          ...NO_CHANGE,
          settings: new Map([[SUBJECT_MIRROR_SETTING, '']]),
        });
    const entries = topicsOfMirror(image, link.name).filter(
      (one) => isTopicStillMirrored(one) && link.selectsTopic(one.name),
    );
    const { warnings, blockers } = findingsOf(
      [...progress.subjects.values()].flatMap(({ problems }) => problems),
      new Set(entries.map(({ name }) => name)),
    );
    const wayOut = `"relevo mirror alter ${link.name} --no-registry" goes on without schemas`;
    if (blockers.length > 0) throw new MirrorSourceError([...blockers, wayOut].join('; '));
    return [
      ...warnings,
      ...(listed && !link.registry ? missingSchemaWarnings(image, link, listed, entries) : []),
    ];
  }

  /** Makes sure that this cluster hands out none of the source's schema ids. It does not ask the source. */
  async skipSourceIds(link: MirrorLink, ids: SourceSchemaIds = { highestId: 0 }): Promise<void> {
    const lastId = schemaIdToSkipTo(this.#deps.image().lastSchemaId, ids, this.#deps.random);
    if (lastId !== undefined) await this.#commit(link, '', { ...NO_CHANGE, lastId });
  }

  subjectsMsOf({ name }: MirrorLink): number {
    return this.#progress.get(name)?.subjectsMs ?? 0;
  }

  /** Lists the source's own registry, unless the mirror copies another one. */
  async #listed({ source, registry }: MirrorLink): Promise<SourceRegistry | undefined> {
    return registry && !isOwnRegistry(registry) ? undefined : listOwnRegistry(source);
  }

  async #withRegistry<Result>(
    link: MirrorLink,
    registry: MirrorRegistry,
    listed: SourceRegistry | undefined,
    work: (reader: RegistryReader) => Promise<Result>,
  ): Promise<Result> {
    if (!isOwnRegistry(registry))
      return this.#atAnyUrl(link.name, registry, (get) =>
        work({
          ids: () => fetchSchemaIds(get),
          read: (isWanted) => readRemoteSchemaRegistry(get, isWanted),
        }),
      );
    if (listed && supportsOwnRegistry(this.#deps.image()))
      return work(ownRegistryReader(link.source, listed));
    throw new MirrorSourceError(
      `--registry ${registry.url} needs Relevo with ${METADATA_VERSION} ${KEPT_WORK_LEVEL} on both sides: give the registry's URL instead`,
    );
  }

  /**
   * Tries the registry's URLs in turn. All of `work` uses one URL, because the pages of a list
   * from different servers need not fit together.
   */
  async #atAnyUrl<Result>(
    mirror: string,
    registry: MirrorRegistry,
    work: (get: GetJson) => Promise<Result>,
  ): Promise<Result> {
    const last = this.#lastUrls.get(mirror);
    const clients = [registry.url, ...registry.otherUrls]
      .sort((a, b) => Number(b === last) - Number(a === last))
      .map((url) => ({ url, get: this.#client({ ...registry, url }) }));
    const failures: string[] = [];
    for (const { url, get } of clients) {
      try {
        const result = await work(get).catch(asSourceError);
        this.#lastUrls.set(mirror, url);
        return result;
      } catch (error) {
        if (!(error instanceof MirrorSourceError)) throw error;
        failures.push(error.message);
      }
    }
    throw new MirrorSourceError(failures.join('; '));
  }

  async #round(link: MirrorLink, reader: RegistryReader, progress: Progress): Promise<void> {
    const { clock } = this.#deps;
    const { subjects } = progress;
    const beganMs = clock.monotonicMs();
    const isTurn = beganMs >= progress.nextTurnMs;
    progress.subjectsMs = 0;
    const index = await reader.ids();
    const listedMs = clock.monotonicMs();
    for (const subject of subjects.keys())
      if (index?.has(subject) === false) subjects.delete(subject);
    const versionsOf = (subject: string): string => [...(index?.get(subject) ?? [])].join();
    const { ownsSubject } = await findResourcesNotOwnedByMirror(this.#deps.image(), link);
    const due = new Set([
      ...[...(index?.keys() ?? [])].filter(
        (one) => subjects.get(one)?.versions !== versionsOf(one),
      ),
      ...[...subjects].flatMap(([one, { problems }]) =>
        problems.some(({ isKept }) => isKept) && !ownsSubject(one) ? one : [],
      ),
      ...[...subjects.keys()].slice(0, isTurn ? SUBJECTS_PER_TURN : 0),
    ]);
    if (isTurn || due.size > 0 || index === undefined) {
      const remote = await reader.read((subject) => due.has(subject) || !index?.has(subject));
      const problems = await this.#apply(link, remote);
      for (const subject of [...due, ...remote.subjects.keys()]) {
        const own = problems.filter((one) => one.subject === subject);
        subjects.delete(subject);
        // A subject is normally reread when its versions at the source change. If its ids or
        // versions conflict with local schemas, remember no versions, so that every sync rereads
        // it. Such a conflict is fixed in this cluster, so no change at the source would trigger a
        // retry.
        const versions = own.some(({ isClash }) => isClash) ? '' : versionsOf(subject);
        subjects.set(subject, { versions, problems: own });
      }
    }
    const nowMs = clock.monotonicMs();
    if (index !== undefined) progress.subjectsMs = nowMs - listedMs;
    if (!isTurn) return;
    const gapMs = TURN_GAP_FACTOR * (nowMs - beganMs);
    progress.nextTurnMs = nowMs + Math.max(link.options.refreshMs || TURN_MS, gapMs);
  }

  /**
   * Copies the schemas of `remote`, and returns the problems. Each change is first made on a
   * scratch copy of the metadata, so a dry run finds what the controller would refuse. Giving
   * `planned`, the topics that the mirror would have, makes it a dry run.
   */
  async #apply(
    link: MirrorLink,
    remote: RemoteSchemaRegistrySnapshot,
    planned?: ReadonlySet<string>,
  ): Promise<Problem[]> {
    const { freshness, image, schemaParser, threadBudget, random } = this.#deps;
    // Most Relevo sources have no schemas, and their mirrors need not load the parsers.
    if (remote.versions.length === 0 && isOwnRegistry(link.registry)) return [];
    await Promise.all([schemaParser.loadFormats(), freshness.untilCurrent()]);
    let state = image();
    const { ownsSubject } = await findResourcesNotOwnedByMirror(state, link, planned);
    const problems: Problem[] = [];
    const changes: [string, MirroredSubjectCopy][] = [];
    const plan = (subject: string, part: Partial<MirroredSubjectCopy>): void => {
      const value = { ...NO_CHANGE, ...part };
      const { records } = planSchemaChange(state, { subject, change: { case: 'copy', value } });
      if (records.length === 0) return;
      // Two sources may share one registry, so a subject that some mirror is copying takes changes.
      if (ownsSubject(subject) && !isFollowed(state, subject)) {
        const text = `subject ${subject} is this cluster's own, so it gets no versions or settings from the source; if mirrored records need those, set its mode to IMPORT here`;
        problems.push({ subject, isClash: false, isKept: true, text });
        return;
      }
      state = replayMetadataRecords(state, records, state).image;
      changes.push([subject, value]);
    };
    const highestId = highest(remote.versions.map(({ id }) => id));
    const lastId = schemaIdToSkipTo(state.lastSchemaId, { highestId }, random);
    if (lastId !== undefined) plan('', { lastId });
    for (const one of remote.versions) {
      const { subject, version, deleted, id } = one;
      if (isLocalSubject(state, subject)) continue;
      try {
        await threadBudget.step(BROKER_INTERNAL_WORK_CLIENT, 'schema copy', () => {
          const schema = this.#parse(state, one);
          const settings = changedSettings(state, link, remote, subject);
          plan(subject, { version, deleted, schema, settings });
          if (schema?.unchecked) {
            const text = `schema ${subjectVersionText(one)} is copied unchecked: ${schema.unchecked}`;
            problems.push({ subject, isClash: false, text });
          }
        });
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        const isClash =
          schemasByIdOrDigest(state, id, schemaContextOfSubject(subject)).length > 0 ||
          error.code === 'POLICY_VIOLATION';
        // Schema contexts need all nodes upgraded. Until then, warn of such a schema but keep
        // mirroring.
        const isEarly =
          error.code === 'UNSUPPORTED_VERSION' && schemaContextOfSubject(subject) !== '';
        problems.push({
          ...(!isEarly && { topic: unqualifiedSubject(subject).replace(/-[^-]+$/, '') }),
          subject,
          isClash,
          text: `schema ${subjectVersionText(one)} cannot be copied: ${error.message}`,
        });
      }
    }
    for (const [subject, value] of planned ? [] : changes) await this.#commit(link, subject, value);
    return problems;
  }

  #parse(state: ClusterImage, remote: RemoteSchemaVersion): MirroredSubjectCopy['schema'] {
    const { subject, id, version } = remote;
    this.#deps.schemaParser.checkSubject(subject);
    if (Math.min(id, version) < 1 || Math.max(id, version) > SCHEMA_ID_MAX)
      throw invalidSchemaError(`its id and version must be from 1 to ${SCHEMA_ID_MAX}`);
    return this.#deps.schemaParser.parse(state, remote);
  }

  async #commit(link: MirrorLink, subject: string, value: MirroredSubjectCopy): Promise<void> {
    const { controller, access, callerFor } = this.#deps;
    const outcome = controller
      .alterSchemas({ subject, change: { case: 'copy', value } })
      .then(({ isStale }) => {
        if (isStale)
          throw new ApiError('REQUEST_TIMED_OUT', `subject ${subject} was changed here meanwhile`);
      });
    await access.audited(
      mirrorAuditIdentity(link, callerFor),
      'copySchema',
      { subject, ...value, schema: value.schema?.id },
      outcome,
    );
  }

  /**
   * Returns a function that reads JSON from the source's registry. Its errors never quote the
   * response body, or a user could read internal servers by giving their URL as the registry's.
   */
  #client({ url, tls, authorization }: MirrorRegistry): GetJson {
    const { registryGet } = this.#deps;
    if (registryGet === undefined)
      throw new MirrorSourceError('this broker cannot read other registries');
    if (!/^https?:\/\/[^@?#]+$/i.test(url) || !URL.canParse(url))
      throw new ApiError(
        'INVALID_REQUEST',
        'give the URL of the registry without a login, such as https://registry.example.com:8081',
      );
    const { origin, pathname } = new URL(url);
    const [ca, cert, key] = [tls?.ca, tls?.certificate, tls?.key].map((pem) => pem || undefined);
    const common = { origin, authorization, ca, cert, key, skipsHostCheck: tls?.skipsHostCheck };
    return async (route) => {
      const path = pathname.replace(/\/$/, '') + route;
      try {
        const { status, text } = await registryGet({ ...common, path });
        if (status === 200) return JSON.parse(text) as unknown;
        if (status === 404) return undefined;
        throw new Error(
          `HTTP ${status}; check ${[401, 403].includes(status) ? 'the login and its rights' : 'the URL'}`,
        );
      } catch (error) {
        const why = error instanceof SyntaxError ? 'the answer is not JSON' : errorMessageOf(error);
        throw new MirrorSourceError(`cannot read the registry at ${origin}${path}: ${why}`);
      }
    };
  }
}

/**
 * Returns the settings of a mirrored schema subject that must change here to match the source
 * registry. Values that the subject inherits from the source's defaults are set on the subject
 * itself, because a mirror does not change this cluster's defaults.
 */
function changedSettings(
  state: ClusterImage,
  link: MirrorLink,
  { subjects, defaults }: RemoteSchemaRegistrySnapshot,
  subject: string,
): Map<string, string> {
  const changed = new Map<string, string>();
  if (!isFollowed(state, subject) && mirrorOfSubject(state, subject) !== link.name)
    changed.set(SUBJECT_MIRROR_SETTING, link.name);
  for (const name of ['compatibility', 'normalize'] as const) {
    const known: readonly string[] = SUBJECT_SETTINGS[name];
    const value =
      subjects.get(subject)?.[name] ||
      defaults.get(schemaContextOfSubject(subject))?.[name] ||
      SUBJECT_SETTINGS[name][0];
    if (!known.includes(value)) throw invalidSchemaError(`its ${name} level is unknown`);
    if (value !== subjectSettingsOf(state, subject)[name]) changed.set(name, value);
  }
  return changed;
}

const isFollowed = (state: ClusterImage, subject: string): boolean =>
  topicsOfMirror(state, mirrorOfSubject(state, subject)).some(isTopicStillMirrored);

const highest = (ids: readonly number[]): number => ids.reduce((a, b) => Math.max(a, b), 0);

/**
 * Decides which schema problems block the mirror and which are warnings. Id or version conflicts
 * always block. A schema that cannot be stored blocks only if its subject belongs to one of
 * `topics`.
 */
function findingsOf(
  problems: readonly Problem[],
  topics: ReadonlySet<string>,
): MirrorValidationFindings {
  const [warnings, blockers]: [string[], string[]] = [[], []];
  for (const { topic = '', text, isClash } of problems)
    (isClash || topics.has(topic) ? blockers : warnings).push(text);
  return { warnings: abridgedList(warnings), blockers: abridgedList(blockers) };
}

function asSourceError(error: unknown): never {
  throw error instanceof RemoteRegistryError
    ? new MirrorSourceError(`${error.message}: check the URL of the registry`)
    : error;
}
