/**
 * Runs group consumers on this broker on behalf of clients that receive decoded records instead of
 * batches. Callers are authorized here.
 */
import type { NodeComponent } from '@relevo/node/component';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { GROUP_MEMBER_STREAM } from '@relevo/node/peers/calls/groups';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { GroupMemberStreams } from '../group-member-streams.ts';
import { GroupConsumer } from './group-consumer.ts';
import type {
  GroupConsumeRequest,
  BrokerHostedGroupConsumerDeps,
  GroupConsumerSink,
} from './group-consumer.ts';

/**
 * On shutdown, how long this broker waits for the consumers that it runs on behalf of clients to
 * leave their groups.
 */
const LEAVE_MS = 500;

export interface BrokerHostedGroupConsumersDeps extends Omit<
  BrokerHostedGroupConsumerDeps,
  'openMember' | 'onClosed'
> {
  readonly brokerCalls: InterBrokerCalls;
  readonly groupMembers: Pick<GroupMemberStreams, 'open'>;
}

export class BrokerHostedGroupConsumers implements NodeComponent {
  readonly name = 'consumers in groups';
  readonly #deps: BrokerHostedGroupConsumerDeps;
  readonly #consumers = new Set<GroupConsumer>();

  constructor(deps: BrokerHostedGroupConsumersDeps) {
    const { brokerCalls, groupMembers } = deps;
    this.#deps = {
      ...deps,
      openMember: brokerCalls.defineStream(GROUP_MEMBER_STREAM, (caller: Caller, stream) =>
        groupMembers.open(INTERNAL_CALLER, stream, caller),
      ),
      onClosed: (consumer) => this.#consumers.delete(consumer),
    };
  }

  /** Starts a consumer in a group. Throws an ApiError for an invalid request; all other errors go to `sink`. */
  consume(caller: Caller, request: GroupConsumeRequest, sink: GroupConsumerSink): GroupConsumer {
    const consumer = new GroupConsumer(this.#deps, caller, request, sink);
    this.#consumers.add(consumer);
    consumer.start();
    return consumer;
  }

  stop(): Promise<void> {
    const left = Promise.all([...this.#consumers].map((consumer) => consumer.redirectClient()));
    return new Promise((resolve) => {
      const timer = this.#deps.timers.after(LEAVE_MS, resolve);
      void left.then(() => resolve(timer.cancel()));
    });
  }
}
