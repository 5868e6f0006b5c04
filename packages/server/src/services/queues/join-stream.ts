/** `Queues.Join`: a worker of an SDK is a member of its group while this stream is open. */
import { ApiError } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import type { JoinQueueRequest, JoinQueueResponse } from '@relevo/rpc/gen/client/queues';
import { QueueMember } from './queue-member.ts';
import type { QueueCall, QueueDoorDeps, QueueStream } from './queue-stream.ts';

/** The answer is repeated this often, so that the worker notices a frozen broker. */
const REPEAT_MS = 1_000;

export class JoinStream implements QueueStream<JoinQueueRequest> {
  readonly #call: QueueCall<JoinQueueResponse>;
  readonly #deps: QueueDoorDeps;
  #member: QueueMember | undefined;
  #timer: TimerHandle | undefined;

  constructor(call: QueueCall<JoinQueueResponse>, deps: QueueDoorDeps) {
    this.#call = call;
    this.#deps = deps;
  }

  onMessage({ subscription, memberId }: JoinQueueRequest): void {
    if (subscription === undefined || this.#member !== undefined) {
      throw new ApiError('INVALID_REQUEST', 'send exactly one message, with a subscription');
    }
    this.#member = new QueueMember(
      { subscription, memberId, host: this.#call.address },
      this.#deps,
    );
    this.#member.join().then((version) => this.#answer(version), this.#call.fail);
  }

  async finish(): Promise<void> {
    this.#timer?.cancel();
    await this.#member?.leave();
  }

  stop(): void {
    void this.finish();
  }

  #answer(metadataIndex: number | undefined): void {
    if (metadataIndex === undefined || !this.#call.stream.send({ metadataIndex })) return;
    this.#timer = this.#deps.timers.after(REPEAT_MS, () => this.#answer(metadataIndex));
  }
}
