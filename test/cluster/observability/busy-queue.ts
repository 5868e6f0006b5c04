import type { Relevo } from '@relevo/client';

/** Works on the records of `topic` as jobs. Resolves after the first accept, with a function that stops the worker. */
export function keepQueueBusy(relevo: Relevo, topic: string): Promise<() => Promise<void>> {
  const queue = relevo.queue({ group: 'workers', topics: [topic] });
  return new Promise((resolve, reject) => {
    queue
      .run({ handler: () => undefined, onAccepted: () => resolve(() => queue.close()) })
      .catch(reject);
  });
}
