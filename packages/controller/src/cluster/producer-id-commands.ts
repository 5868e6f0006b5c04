/**
 * Allocates producer ids. An id consists of a serial number and random bits. Brokers get serial
 * numbers in blocks, so a new producer rarely waits for the controller. The random bits keep an
 * attacker from guessing a future id and writing with it, which would make the real producer's
 * first batches look like duplicates.
 */
import { ApiError } from '@relevo/base/errors';
import { producerId } from '@relevo/base/ids';
import type { ProducerId } from '@relevo/base/ids';
import type {
  AllocateProducerIds,
  AllocateProducerIdsAnswer,
  ControllerDecision,
} from '../commands.ts';
import type { ClusterImage } from '../image.ts';
import { checkBrokerRegistration } from '../refusals.ts';

/**
 * How many producer ids a broker gets at a time, as in Kafka. Ids that a broker has not used when
 * it stops are lost.
 */
export const PRODUCER_ID_BLOCK_SIZE = 1000;

/** 0 is never assigned: clients that fill in every field send 0 for "no id". */
export const FIRST_PRODUCER_ID: ProducerId = producerId(1);

/**
 * The number of possible values of a producer id's 21 random low bits. The high bits are a counter,
 * which can reach 2³² before ids exceed JavaScript's safe integers.
 */
const SALTS = 2 ** 21;

/**
 * Builds a producer id. Its high bits are `serial`, a value of the controller's counter. Its low
 * bits come from `salt`, a random number in [0, 1).
 */
export const producerIdOf = (serial: number, salt: number): ProducerId =>
  producerId(serial * SALTS + Math.floor(salt * SALTS));

/**
 * Returns the counter in a producer id's high bits, dropping the random low bits. Older versions
 * added no random bits, so their small ids are returned unchanged.
 */
export const producerIdCounterOf = (id: number): number =>
  id < SALTS ? id : Math.floor(id / SALTS);

/**
 * Whether the producer id is in a range that the controller has allocated to some broker, so that a
 * producer may use it.
 */
export const isProducerIdIssued = (image: ClusterImage, id: number): boolean =>
  id >= FIRST_PRODUCER_ID && producerIdCounterOf(id) < image.nextProducerId;

/**
 * After a restore from a backup, returns an error for a producer id that was not issued since. A
 * producer from before the restore may have lost acknowledged records. It gets PRODUCER_FENCED,
 * because clients report that error to the application instead of silently carrying on.
 */
export function preRestoreProducerError(image: ClusterImage, id: number): ApiError | undefined {
  const first = image.archive?.firstProducerSerial ?? 0;
  const serial = producerIdCounterOf(id);
  if (first === 0 || id < 0 || (serial >= first && serial < image.nextProducerId)) return undefined;
  // A producer id that seems not to have been issued yet gets a retriable error, because this
  // broker's metadata may just be lagging.
  return new ApiError(
    serial < first ? 'PRODUCER_FENCED' : 'LEADER_NOT_AVAILABLE',
    `the cluster was restored from a backup, and has not issued producer id ${id} since: records ` +
      'after the restore point are gone, so check which are missing, and create a new producer',
  );
}

export function decideAllocateProducerIds(
  image: ClusterImage,
  command: AllocateProducerIds,
): ControllerDecision<AllocateProducerIdsAnswer> {
  checkBrokerRegistration(image, command);
  const first = producerId(Math.max(image.nextProducerId, FIRST_PRODUCER_ID));
  return {
    records: [{ kind: 'producerIds', next: producerId(first + PRODUCER_ID_BLOCK_SIZE) }],
    atomic: true,
    response: { first, count: PRODUCER_ID_BLOCK_SIZE },
  };
}
