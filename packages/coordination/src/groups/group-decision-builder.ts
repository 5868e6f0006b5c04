/** Collects the log records, replies and member notifications that result from one request or timer event. */
import type { ApiError } from '@relevo/base/errors';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorReply,
} from '../shard.ts';
import type { JoinGroupAnswer, LeaveGroupMemberResult, SyncGroupAnswer } from './classic-calls.ts';
import type { ConsumerGroupOutcome } from './consumer-group-state-machine.ts';
import type { ConsumerHeartbeatAnswer, HeartbeatNowNotice } from './group-calls.ts';

type Answer =
  | ConsumerHeartbeatAnswer
  | JoinGroupAnswer
  | SyncGroupAnswer
  | readonly LeaveGroupMemberResult[]
  | undefined;

export class GroupDecisionBuilder {
  readonly now: CoordinatorTime;
  readonly records: CoordinatorRecord[] = [];
  readonly replies: CoordinatorReply<Answer>[] = [];
  readonly notices: HeartbeatNowNotice[] = [];

  constructor(now: CoordinatorTime) {
    this.now = now;
  }

  /** Adds the result of a consumer group request: its log records, member notifications and response. */
  addOutcome(call: CallId, { response, records, notices }: ConsumerGroupOutcome<Answer>): void {
    this.records.push(...records);
    this.notices.push(...notices);
    this.answer(call, response);
  }

  answer(call: CallId, response: Answer): void {
    this.replies.push({ to: call, outcome: { response } });
  }

  get isEmpty(): boolean {
    return this.records.length === 0 && this.replies.length === 0;
  }

  decision(): CoordinatorDecision<Answer, HeartbeatNowNotice> {
    return { records: this.records, replies: this.replies, notices: this.notices };
  }

  refuse(call: CallId, { code, message }: ApiError): void {
    this.replies.push({ to: call, outcome: { refusal: { code, message } } });
  }
}
