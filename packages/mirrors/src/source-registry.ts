/**
 * Both ends of reading a Relevo source's own schema registry over the mirror's connection, which
 * needs no second address or login. One question lists the versions that the mirror's user may
 * read, and another fetches the schemas of some of them.
 */
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import { schemaRegistryEntrySizeOf } from '@relevo/controller/parts/schemas';
import {
  highestSchemaId,
  requireSubjectVersion,
  schemaOfSubjectVersion,
  subjectNames,
  subjectSettingsOf,
  subjectVersionsOf,
} from '@relevo/controller/schemas/lookups';
import { mirrorRegistry } from '@relevo/rpc/gen/client/mirrors';
import type { MirrorRegistry } from '@relevo/rpc/gen/client/mirrors';
import type * as wire from '@relevo/rpc/gen/cluster/mirror-source';
import { orderedByReferences } from '@relevo/schema/remote-registry';
import type {
  RemoteSchemaRegistrySnapshot,
  RemoteSchemaVersion,
} from '@relevo/schema/remote-registry';
import { groupBy } from './copy-support.ts';
import { sendRelevoRequestToMirrorSource } from './moments/ask-source.ts';
import { MirrorSourceError } from './source/source.ts';
import type { SourceCluster } from './source/source.ts';

const SCHEMAS_PER_QUESTION = 500;
/** An answer takes no further schema once it has this many characters. */
const ANSWER_SIZE = 2 ** 20;

/** Stands for the source's own registry in a mirror's definition. */
export const OWN_REGISTRY: MirrorRegistry = mirrorRegistry({ url: 'source' });

export const isOwnRegistry = (registry: MirrorRegistry | undefined): boolean =>
  registry?.url === OWN_REGISTRY.url;

/** Whether all brokers of a cluster can serve their registry to a mirror, and read that of a source. */
export const supportsOwnRegistry = ({ features }: ClusterImage): boolean =>
  finalizedFeatureLevel(features, METADATA_VERSION) >= KEPT_WORK_LEVEL;

/** A registry that a mirror copies from. */
export interface RegistryReader {
  /** Returns the schema ids by subject and version, or undefined if the registry cannot list them at once. */
  readonly ids: () => Promise<ReadonlyMap<string, ReadonlyMap<number, number>> | undefined>;
  readonly read: (isWanted: (subject: string) => boolean) => Promise<RemoteSchemaRegistrySnapshot>;
}

/** Lists the source's own registry. Returns undefined if the source is Kafka or an older Relevo. */
export const listOwnRegistry = async (
  source: SourceCluster,
): Promise<wire.SourceRegistry | undefined> =>
  (await sendRelevoRequestToMirrorSource(source, { wantsRegistry: true }))?.registry;

export const ownRegistryReader = (
  source: SourceCluster,
  { subjects }: wire.SourceRegistry,
): RegistryReader => ({
  ids: async () =>
    new Map(
      subjects.map(({ name, versions }) => [
        name,
        new Map(versions.map(({ version, id }) => [version, id])),
      ]),
    ),
  read: async (isWanted) => {
    const wanted = subjects.filter(({ name }) => isWanted(name));
    const listed = wanted.flatMap(({ name: subject, versions }) =>
      versions.map((one) => ({ ...one, subject })),
    );
    const versions: RemoteSchemaVersion[] = [];
    while (versions.length < listed.length) {
      const asked = listed.slice(versions.length, versions.length + SCHEMAS_PER_QUESTION);
      const { schemas = [] } =
        (await sendRelevoRequestToMirrorSource(source, { schemas: asked })) ?? {};
      const found = asked.flatMap((one, at) => {
        const schema = schemas[at];
        return schema ? { ...one, ...schema } : [];
      });
      if (found.length === 0)
        throw new MirrorSourceError('the source does not send the schemas that it has listed');
      versions.push(...found);
    }
    return {
      defaults: new Map(),
      subjects: new Map(
        wanted.map(({ name, compatibility, normalize }) => [
          name,
          { compatibility, normalize, mode: '' },
        ]),
      ),
      versions: orderedByReferences(
        groupBy(versions, ({ subject }) => subject).map(([, all]) => all),
      ),
      unsupported: [],
    };
  },
});

/** Answers what a mirror asks about this cluster's registry. */
export function answerRegistryQuestion(
  image: ClusterImage,
  question: wire.SourceQuestion,
  mayRead: (subject: string) => boolean,
): Pick<wire.SourceAnswer, 'registry' | 'schemas' | 'hasSchemas'> {
  const schemas: wire.SourceSchema[] = [];
  let size = 0;
  for (const name of question.schemas.slice(0, SCHEMAS_PER_QUESTION)) {
    if (size >= ANSWER_SIZE || !mayRead(name.subject)) break;
    const schema = schemaOfSubjectVersion(image, requireSubjectVersion(image, name, true));
    schemas.push(schema);
    size += schemaRegistryEntrySizeOf(schema);
  }
  const isListed = question.wantsRegistry && supportsOwnRegistry(image);
  return {
    schemas,
    hasSchemas: image.registrySize > 0,
    registry: isListed ? listOf(image, mayRead) : undefined,
  };
}

function listOf(image: ClusterImage, mayRead: (subject: string) => boolean): wire.SourceRegistry {
  const all = subjectNames(image);
  const subjects = all
    .filter((name) => mayRead(name))
    .map((name) => {
      const { compatibility, normalize } = subjectSettingsOf(image, name);
      const versions = subjectVersionsOf(image, name, true).map((one) => ({
        ...one,
        guid: schemaOfSubjectVersion(image, one).guid,
      }));
      return { name, compatibility, normalize, versions };
    });
  return {
    subjects,
    hasHidden: subjects.length < all.length,
    highestId: highestSchemaId(image),
    lastId: image.lastSchemaId,
  };
}
