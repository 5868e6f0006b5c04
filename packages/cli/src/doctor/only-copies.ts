/**
 * A broker notices corrupt records when they are read. So before the doctor asks a broker about
 * corruption, it briefly consumes the partitions for which that broker is the only in-sync replica.
 */
import { RpcError, type RpcChannel } from '@relevo/base/ports';
import { FetchService, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import type { TopicMetadata } from '@relevo/rpc/gen/client/metadata';
import { DoctorRunDeadline } from './limits.ts';

/** Reads the partitions whose only in-sync replica is on `nodeId`. Returns whether there are such partitions. */
export async function readSoleReplicas(
  channel: RpcChannel,
  nodeId: number,
  topics: readonly TopicMetadata[],
  limitMs: number,
): Promise<boolean> {
  const requests = topics.flatMap(({ name, partitions: all }) => {
    const partitions = all
      .filter(({ leader, isr }) => leader === nodeId && isr.length === 1)
      .map(({ partition }) => partition);
    const from = { case: 'earliest', value: true } as const;
    return partitions.length === 0
      ? []
      : [consumeRequest({ topic: name, partitions, from, stopAtEnd: true })];
  });
  const deadline = new DoctorRunDeadline(limitMs);
  for (const request of requests) {
    const leftMs = deadline.timeoutFor(limitMs);
    if (leftMs <= 1) break;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(() => {
        stream.cancel(new RpcError('CANCELLED', 'the doctor has read enough'));
        resolve();
      }, leftMs);
      const stream = channel.subscribe(FetchService.consume, request, {
        onMessage: () => undefined,
        onEnd: () => {
          clearTimeout(timer);
          resolve();
        },
      });
    });
  }
  return requests.length > 0;
}
