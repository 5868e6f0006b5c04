/** A member of a classic group, as Kafka's consumers behave. */
import type { JoinGroup, JoinGroupAnswer, SyncGroupAnswer } from '#compiled/groups/classic-calls';
import type { ClaimedMembership } from '#compiled/groups/group-calls';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { Asked, Coordinator } from './coordinator.ts';

export interface ClassicOptions {
  readonly group?: string;
  readonly instanceId?: string;
  readonly protocolType?: string;
  /** What it says about itself. */
  readonly metadata?: string;
  readonly protocols?: readonly string[];
  readonly sessionTimeoutMs?: number;
  readonly rebalanceTimeoutMs?: number;
  readonly acceptsMemberId?: boolean;
  readonly canSkipAssignment?: boolean;
}

export class ClassicMember {
  readonly name: string;
  readonly options: ClassicOptions;
  readonly #coordinator: Coordinator;
  id = '';
  generation = -1;
  joining: Asked | undefined;
  syncing: Asked | undefined;

  constructor(coordinator: Coordinator, name: string, options: ClassicOptions = {}) {
    this.#coordinator = coordinator;
    this.name = name;
    this.options = options;
  }

  get claim(): ClaimedMembership {
    return {
      group: this.options.group ?? 'billing',
      memberId: this.id,
      memberEpoch: this.generation,
      instanceId: this.options.instanceId,
    };
  }

  /** Asks to join, with the id that the coordinator demands. */
  join(more: Partial<JoinGroup> = {}): this {
    this.joining = this.#coordinator.ask('joinGroup', { ...this.request(), ...more });
    const answer = this.joined;
    if (answer?.mustJoinAgain !== true) return this;
    this.id = answer.memberId;
    return this.join(more);
  }

  request(): JoinGroup {
    const { options } = this;
    return {
      group: options.group ?? 'billing',
      memberId: this.id,
      instanceId: options.instanceId,
      caller: { clientId: this.name, host: '10.0.0.1' },
      sessionTimeoutMs: options.sessionTimeoutMs ?? 10_000,
      rebalanceTimeoutMs: options.rebalanceTimeoutMs ?? 60_000,
      protocolType: options.protocolType ?? 'test',
      protocols: (options.protocols ?? ['range']).map((name) => ({
        name,
        metadata: utf8Encode(options.metadata ?? `${this.name} for ${name}`),
      })),
      reason: '',
      acceptsMemberId: options.acceptsMemberId ?? true,
      canSkipAssignment: options.canSkipAssignment ?? true,
    };
  }

  /** The answer to `join`, if there is one. */
  get joined(): JoinGroupAnswer | undefined {
    const outcome = this.joining?.outcome;
    return outcome !== undefined && 'response' in outcome
      ? (outcome.response as JoinGroupAnswer)
      : undefined;
  }

  /**
   * Takes the answer to `join`, and asks for its assignment. The leader gives each member its own
   * name.
   */
  sync(): this {
    const answer = this.joined;
    if (answer === undefined) throw new Error(`${this.name} has not joined`);
    this.id = answer.memberId;
    this.generation = answer.generation;
    this.syncing = this.#coordinator.ask('syncGroup', {
      ...this.claim,
      protocolType: answer.protocolType,
      protocol: answer.protocol,
      assignments: answer.skipAssignment
        ? []
        : answer.members.map(({ memberId }) => ({
            memberId,
            assignment: utf8Encode(`${answer.generation} of ${memberId}`),
          })),
    });
    return this;
  }

  get assignment(): string | undefined {
    const outcome = this.syncing?.outcome;
    if (outcome === undefined || !('response' in outcome)) return undefined;
    return utf8Decode((outcome.response as SyncGroupAnswer).assignment);
  }

  /** The error code, or `ok`. */
  heartbeat(): string {
    return outcomeOf(this.#coordinator.ask('classicHeartbeat', this.claim));
  }

  leave(): void {
    const { group, memberId, instanceId } = this.claim;
    const members = [{ memberId, instanceId, reason: 'closed' }];
    this.#coordinator.ask('leaveGroup', { group, members });
  }
}

/** The error code, `ok`, or `waits`. */
export function outcomeOf(asked: Asked | undefined): string {
  const outcome = asked?.outcome;
  if (outcome === undefined) return 'waits';
  return 'refusal' in outcome ? outcome.refusal.code : 'ok';
}
