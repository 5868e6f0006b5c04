/**
 * Batches the small admin changes of one client request, such as the creation of several topics,
 * into one call to the controller. They can then share a metadata log entry and its fsync.
 */
import { defined } from '@relevo/base/assert';
import { ApiError, errorCodeFromWireNumber } from '@relevo/base/errors';
import { TOPIC_CHANGES_PER_BATCH_MAX } from '@relevo/base/limits';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import type {
  OrderedChange,
  OrderedChangeOutcome,
  OrderedChangeResponse,
} from '@relevo/rpc/gen/cluster/controller-admin';
import type { ControllerAttemptOptions, ControllerClient } from './controller-client.ts';

interface Member {
  readonly change: OrderedChange;
  readonly options: ControllerAttemptOptions;
}

interface Batch {
  readonly members: Member[];
  readonly outcomes: Promise<readonly OrderedChangeOutcome[]>;
}

export class AdminChangeBatcher {
  readonly #client: ControllerClient;
  /** For each client request, the batch of admin changes that is being collected and has not been sent yet. */
  readonly #open = new Map<object, Batch>();

  constructor(client: ControllerClient) {
    this.#client = client;
  }

  /** Sends an admin change to the controller, batched with others that pass the same `request` object. */
  async send(request: object, member: Member): Promise<OrderedChangeResponse> {
    let batch = this.#open.get(request);
    if (batch === undefined || batch.members.length === TOPIC_CHANGES_PER_BATCH_MAX) {
      const members: Member[] = [];
      // Send the batch in a microtask. All changes of one client request reach this method before
      // that microtask runs, because they start together and pass the same number of `await`s.
      const outcomes = Promise.resolve().then(() => {
        this.#open.delete(request);
        return this.#call(members, member);
      });
      this.#open.set(request, (batch = { members, outcomes }));
    }
    const index = batch.members.push(member) - 1;
    const { answer, error, message } = defined((await batch.outcomes)[index], 'an outcome');
    if (answer === undefined) throw new ApiError(errorCodeFromWireNumber(error), message);
    return answer;
  }

  async #call(members: readonly Member[], first: Member): Batch['outcomes'] {
    if (members.length === 1) {
      const answer = await this.#client.call(methods.changeInOrder, first.change, first.options);
      return [{ answer, error: 0, message: '' }];
    }
    const onTry = (attempt: number): void =>
      members.forEach(({ options }) => options.onTry?.(attempt));
    const changes = members.map(({ change }) => change);
    const options = { ...first.options, onTry };
    return (await this.#client.call(methods.changeManyInOrder, { changes }, options)).outcomes;
  }
}
