/**
 * The stream of one member of a group. A stream that the member ends without leaving tells the
 * coordinator that the member is gone, so its partitions move after a short grace. Silence never
 * does, nor an end that comes from this broker.
 */
import { ApiError, ERRORS, messageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Clock, Logger, MessageStream, StreamEvents, Timers } from '@relevo/base/ports';
import type { Caller } from '@relevo/coordination/groups/group-calls';
import {
  memberResponse,
  type MemberRequest,
  type MemberResponse,
} from '@relevo/rpc/gen/client/groups';
import type { GroupHost } from '../../coordinators/group-host.ts';
import {
  commitAnswer,
  commitOf,
  heartbeatAnswer,
  heartbeatOf,
} from '../../doors/grpc/group-messages.ts';

/** Requests without an answer, per stream. At this limit the stream is paused. */
const REQUESTS_MAX = 16;
/**
 * The transport closes connections on which nothing was heard for 5 s. If the member was silent for
 * this long, the end may have come from there, and the member may be alive.
 */
export const SILENCE_MS = 4_000;
/** How often the coordinator is told that a member is gone. It forgets that when it loads its state again. */
const TELL_EVERY_MS = 250;

export interface MemberStreamDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly groups: GroupHost;
}

/** Who the stream belongs to, from the first heartbeat on. */
export interface StreamMember {
  readonly group: string;
  readonly memberId: string;
}

export interface MemberStreamEvents {
  /** The first heartbeat has arrived. */
  joined(stream: MemberStream, member: StreamMember): void;
  /** The stream has ended. `isAway`: the member has ended it, and the coordinator must hear of that. */
  ended(stream: MemberStream, member: StreamMember, isAway: boolean): void;
  /** False: the member has come back, or this broker has not coordinated its group all the time. */
  isAway(stream: MemberStream, member: StreamMember): boolean;
  /** The coordinator has removed the member, or another one has to find out. */
  told(stream: MemberStream, member: StreamMember): void;
}

export class MemberStream implements StreamEvents<MemberRequest> {
  readonly #deps: MemberStreamDeps;
  readonly #events: MemberStreamEvents;
  readonly #stream: MessageStream<MemberResponse>;
  readonly #caller: Caller;
  #member: StreamMember | undefined;
  /** From the last answer; undefined: it is not in the group. */
  #epoch: number | undefined;
  #heardMs = 0;
  #inHand = 0;
  #hasNotice = false;
  #isBlocked = false;
  #isPaused = false;
  #isHalfClosed = false;
  #isEnded = false;
  #isGone = false;

  constructor(
    stream: MessageStream<MemberResponse>,
    caller: Caller,
    deps: MemberStreamDeps,
    events: MemberStreamEvents,
  ) {
    this.#stream = stream;
    this.#caller = caller;
    this.#deps = deps;
    this.#events = events;
  }

  /** The coordinator has a new assignment. The member is told after the answers that it waits for. */
  notify(): void {
    this.#hasNotice = true;
    this.#tellNotice();
  }

  #tellNotice(): void {
    if (!this.#hasNotice || this.#inHand > 0) return;
    this.#hasNotice = false;
    this.#send(memberResponse());
  }

  /** Ends the stream from this side. The member keeps its partitions for the session timeout. */
  close(message: string): void {
    this.#isEnded = true;
    this.#stream.cancel(new RpcError('FAILED_PRECONDITION', message, { code: 'NOT_COORDINATOR' }));
  }

  onMessage({ correlationId, request }: MemberRequest): void {
    this.#heardMs = this.#deps.clock.monotonicMs();
    this.#inHand += 1;
    this.#review();
    this.#ask(request).then(
      (answer) => this.#answer(memberResponse({ correlationId, ...answer })),
      (thrown: unknown) => this.#answer(this.#refusal(correlationId, thrown)),
    );
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#review();
  }

  onHalfClose(): void {
    this.#isHalfClosed = true;
    if (this.#inHand === 0) this.#stream.end();
  }

  onEnd(): void {
    if (this.#member === undefined) return;
    const silentMs = this.#deps.clock.monotonicMs() - this.#heardMs;
    this.#isGone = !this.#isEnded && silentMs < SILENCE_MS;
    this.#events.ended(this, this.#member, this.#isGone);
    if (this.#isGone) this.#tellGone();
  }

  /** Once every request is answered: only then the member's epoch is known. */
  #tellGone(): void {
    const member = this.#member;
    if (this.#inHand > 0 || member === undefined) return;
    if (this.#epoch === undefined || !this.#events.isAway(this, member)) {
      this.#events.told(this, member);
      return;
    }
    const request = { ...member, memberEpoch: this.#epoch };
    this.#deps.groups.callHere('memberDisconnected', request).then(
      (isStillThere) => this.#tellAgain(member, isStillThere),
      (error: unknown) => {
        // If the coordinator has moved, the new one waits for the session timeout: so does the member.
        const isLoading = error instanceof ApiError && error.code !== 'NOT_COORDINATOR';
        this.#tellAgain(member, isLoading);
      },
    );
  }

  #tellAgain(member: StreamMember, isNeeded: boolean): void {
    if (isNeeded) this.#deps.timers.after(TELL_EVERY_MS, () => this.#tellGone());
    else this.#events.told(this, member);
  }

  #answer(response: MemberResponse): void {
    this.#inHand -= 1;
    this.#send(response);
    this.#tellNotice();
    this.#review();
    if (this.#isGone) this.#tellGone();
    else if (this.#isHalfClosed && this.#inHand === 0) this.#stream.end();
  }

  async #ask(request: MemberRequest['request']): Promise<Partial<MemberResponse>> {
    const { groups } = this.#deps;
    switch (request.case) {
      case 'heartbeat': {
        const { value } = request;
        const heartbeat = heartbeatOf(value, this.#memberOf(value), this.#caller);
        const answer = await groups.callHere('consumerHeartbeat', heartbeat);
        this.#epoch = value.memberEpoch < 0 ? undefined : answer.memberEpoch;
        return { heartbeat: heartbeatAnswer(answer) };
      }
      case 'commit': {
        const commit = commitOf({ ...request.value, ...this.#memberOf(request.value) });
        return { commit: commitAnswer(await groups.callHere('commitOffsets', commit)) };
      }
      case undefined:
        throw new ApiError('INVALID_REQUEST', 'the request has neither a heartbeat nor a commit');
    }
  }

  #refusal(correlationId: number, thrown: unknown): MemberResponse {
    if (!(thrown instanceof ApiError)) {
      const { group } = this.#member ?? {};
      this.#deps.logger.error('a call of a member failed', { group, error: messageOf(thrown) });
    }
    const { number: error } =
      ERRORS[thrown instanceof ApiError ? thrown.code : 'UNKNOWN_SERVER_ERROR'];
    return memberResponse({ correlationId, error, message: messageOf(thrown) });
  }

  /** The first heartbeat names the member. Later messages may leave it out. */
  #memberOf({ group, memberId }: StreamMember): StreamMember {
    const member = this.#member;
    if (member === undefined) {
      this.#member = { group, memberId };
      this.#events.joined(this, this.#member);
      return this.#member;
    }
    const isSame =
      (group === '' || group === member.group) && (memberId === '' || memberId === member.memberId);
    if (isSame) return member;
    const message = `this stream belongs to member "${member.memberId}" of group "${member.group}": open another one for "${memberId}" of "${group}"`;
    throw new ApiError('INVALID_REQUEST', message);
  }

  #send(response: MemberResponse): void {
    if (!this.#stream.send(response)) this.#isBlocked = true;
  }

  /** The stream is paused while too many requests wait, or the member does not read its answers. */
  #review(): void {
    const isPaused = this.#isBlocked || this.#inHand >= REQUESTS_MAX;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#stream.pause();
    else this.#stream.resume();
  }
}
