import { totalLag } from '@relevo/domain/group-lag';
import { timeMistakenForOffsetMs, timestampInSecondsText } from '@relevo/domain/mistaken-time';
import type { OffsetResetTarget } from '@relevo/groups/reset-plan';
import type { ValidatedHttpRouteInput } from '@relevo/http-api/api';
import type { GROUP_ROUTES } from '@relevo/http-api/routes/groups';
import { timestampLooksLikeSeconds } from '@relevo/http-api/time';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';
import { invalidRequestError } from '../problems.ts';
import { toApiRecord } from '../record-bodies.ts';
import { TAKEN_RECORDS_TOKEN } from '../tokens.ts';

export const groupHttpRouteHandlers = ({
  admin,
  clock,
  groupTakes,
  groupService,
  groupAdmin,
  groupChanges,
  overview,
  topicConsumers,
}: HttpApiServerDeps): RouteHandlers<typeof GROUP_ROUTES> => ({
  takeRecords: async (input, { caller, signal, reservation }) => {
    const {
      records = [],
      taken,
      skipped = [],
    } = (await groupTakes.take(caller, { ...input, signal, reservation })) ?? {};
    return {
      records: records.map((record) => toApiRecord(record, input)),
      token: taken && TAKEN_RECORDS_TOKEN.write(taken),
      skipped: skipped.length > 0 ? skipped : undefined,
    };
  },
  commitRecords: async ({ group, token }, { caller }) => {
    const taken = TAKEN_RECORDS_TOKEN.read(token);
    if (taken.group !== group)
      throw invalidRequestError(`the token belongs to the group "${taken.group}": commit it there`);
    await groupTakes.commit(caller, taken);
  },
  listGroups: async (_, { caller }) => {
    const [{ groups, missingBrokers }, lags] = await Promise.all([
      groupService.list(caller),
      overview.lags(caller),
    ]);
    const listed = groups.filter(({ type }) => type !== 'share');
    return {
      groups: listed.map((one) => ({
        members: one.memberCount,
        topics: [],
        stalls: 0,
        ...one,
        ...lags.get(one.group),
      })),
      missingBrokers,
    };
  },
  listConsumers: async ({ topic }, { caller }) => {
    // Look the topic up first, so that a misspelt name gets an error instead of an empty list.
    await admin.describeTopics(caller, [topic]);
    return topicConsumers.list(caller, topic);
  },
  describeGroup: async ({ group }, { caller }) => {
    const status = await groupAdmin.describe(caller, group);
    return {
      history: [],
      ...(await overview.lags(caller, group)).get(group),
      ...status,
      ...totalLag(status.partitions),
      members: status.members.map((member) => ({ ...member, ...member.caller })),
      partitions: status.partitions.map((at) => ({
        committedOffset: at.committed?.offset,
        metadata: at.committed?.metadata || undefined,
        endOffset: at.log?.highWatermark,
        ...at,
      })),
    };
  },
  resetGroup: async (input, { caller, signal }) => {
    const to = targetOf(input.to);
    if (to.kind === 'time' && timestampLooksLikeSeconds(to.timestampMs))
      throw invalidRequestError(
        `to: ${timestampInSecondsText(to.timestampMs, 'give the offsets of its records')}`,
      );
    const timeMs =
      to.kind === 'offset' ? timeMistakenForOffsetMs(to.offset, 0, clock.wallMs()) : undefined;
    if (to.kind === 'offset' && timeMs !== undefined && input.execute) {
      // A preview moves an offset that is past the end of a log to that end.
      const plan = await groupChanges.reset(caller, { ...input, to, execute: false }, signal);
      if (plan.every(({ after }) => after < to.offset))
        throw invalidRequestError(
          `to: offset ${to.offset} is past the end of the log, and looks like a time: write {"timestamp":${timeMs}}, or "latest" to skip everything`,
        );
    }
    const offsets = await groupChanges.reset(caller, { ...input, to }, signal);
    return {
      offsets: offsets.map((at) => ({
        ...at,
        error: at.error === 'NONE' ? undefined : at.message,
        note: at.error === 'NONE' && at.message !== '' ? at.message : undefined,
      })),
    };
  },
  deleteGroup: ({ group }, { caller, signal }) => groupChanges.deleteGroup(caller, group, signal),
});

function targetOf(to: ValidatedHttpRouteInput<'resetGroup'>['to']): OffsetResetTarget {
  if (typeof to === 'string') return { kind: to };
  if ('offset' in to) return { kind: 'offset', offset: to.offset };
  if ('offsets' in to)
    return {
      kind: 'exact',
      offsets: to.offsets.map((at) => ({ ...at, leaderEpoch: -1, metadata: '' })),
    };
  return 'shiftBy' in to
    ? { kind: 'shift', by: to.shiftBy }
    : { kind: 'time', timestampMs: to.timestamp };
}
