/**
 * Lets an operator's async calls run concurrently, but emits their results, and any watermarks
 * between them, in input order. The queue is not persisted: a task commits only when it is empty.
 */
import { Fifo } from '@relevo/client/internal';
import type { StreamEvent, OperatorContext } from './operator.ts';

interface Call {
  readonly isAhead: boolean;
  /** Hands the call's result to the next step, or its error to `onError`. Undefined while the call is running. */
  deliver?: () => void;
  /** The latest watermark that arrived between this call and the next one. */
  watermarkMs?: number;
}

export class OrderedAsyncCalls {
  readonly #context: OperatorContext;
  readonly #backlogMax: number;
  readonly #calls = new Fifo<Call>();

  /** The task stops taking records while `backlogMax` calls are queued. */
  constructor(context: OperatorContext, backlogMax: number) {
    this.#context = context;
    this.#backlogMax = backlogMax;
  }

  get isEmpty(): boolean {
    return this.#calls.size === 0;
  }

  /** Awaits a promise, and passes its result to `use` once all earlier calls are done. Errors go to `onError`. */
  async add<Result>(
    event: StreamEvent,
    result: Promise<Result>,
    use: (result: Result) => void,
  ): Promise<void> {
    const context = this.#context;
    const call: Call = { isAhead: context.task.isEventAhead };
    const inSpan = context.task.spans?.hold();
    this.#calls.push(call);
    context.task.inFlight(1, this.#calls.size === this.#backlogMax ? 1 : 0);
    const [outcome] = await Promise.allSettled([result]);
    const deliver = (): void => {
      if (context.task.isOver) return;
      if (outcome.status === 'rejected') return context.failed(event, outcome.reason);
      try {
        use(outcome.value);
      } catch (error) {
        context.failed(event, error);
      }
    };
    call.deliver = inSpan ? () => inSpan(deliver) : deliver;
    this.#deliverEnded();
  }

  addWatermark(timeMs: number): void {
    const last = this.#calls.last();
    if (last === undefined) this.#context.emitWatermark(timeMs);
    else last.watermarkMs = timeMs;
  }

  #deliverEnded(): void {
    const calls = this.#calls;
    const { task } = this.#context;
    for (let call = calls.peek(); call?.deliver !== undefined; call = calls.peek()) {
      calls.shift();
      task.isEventAhead = call.isAhead;
      call.deliver();
      task.isEventAhead = false;
      if (task.isOver) continue;
      if (call.watermarkMs !== undefined) this.#context.emitWatermark(call.watermarkMs);
      task.inFlight(-1, calls.size === this.#backlogMax - 1 ? -1 : 0);
    }
  }
}
