/**
 * Converts images to records and back. The order of the records is fixed (feature levels, counters, brokers by id,
 * topics by id with settings by name and partitions by number, deleted topics), so equal images
 * give equal bytes.
 */
import type { LogIndex, Term } from '@relevo/base/ids';
import { EMPTY_IMAGE } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import { replayMetadataRecords } from '../replay.ts';
import { CLUSTER_METADATA_FIELDS } from '../records.ts';
import type { MetadataRecord } from '../records.ts';

export const imageToRecords = (image: ClusterImage): MetadataRecord[] =>
  Object.values(CLUSTER_METADATA_FIELDS).flatMap(({ snapshot }) => snapshot(image));

export const imageFromRecords = (
  records: readonly MetadataRecord[],
  at: { readonly index: LogIndex; readonly term: Term },
): ClusterImage => replayMetadataRecords(EMPTY_IMAGE, records, at).image;
