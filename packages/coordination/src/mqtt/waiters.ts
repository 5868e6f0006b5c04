/**
 * Holds the coordinator requests that cannot be answered yet. They time out, because the
 * coordinator is not told when a caller on another broker gives up.
 */
import type { CallId, CoordinatorTime, CoordinatorReply } from '../shard.ts';

const WAIT_MS = 5_000;

export const coordinatorReply = <Response>(
  to: CallId,
  response: Response,
): CoordinatorReply<Response>[] => [{ to, outcome: { response } }];

export class DeferredMqttCoordinatorCalls<Request> {
  readonly #calls = new Map<CallId, { readonly request: Request; readonly untilMs: number }>();

  add(to: CallId, request: Request, { monotonicMs }: CoordinatorTime): void {
    this.#calls.set(to, { request, untilMs: monotonicMs + WAIT_MS });
  }

  forget(call: CallId): void {
    this.#calls.delete(call);
  }

  answer<Response>(
    responseTo: (request: Request) => Response | undefined,
  ): CoordinatorReply<Response>[] {
    return [...this.#calls].flatMap(([to, { request }]) => {
      const response = responseTo(request);
      return response !== undefined && this.#calls.delete(to) ? coordinatorReply(to, response) : [];
    });
  }

  expire({ monotonicMs }: CoordinatorTime, message: string): CoordinatorReply<never>[] {
    const replies: CoordinatorReply<never>[] = [];
    for (const [to, { untilMs }] of this.#calls) {
      if (untilMs > monotonicMs) break;
      this.#calls.delete(to);
      replies.push({ to, outcome: { refusal: { code: 'REQUEST_TIMED_OUT', message } } });
    }
    return replies;
  }
}
