/**
 * Shared handler for the Kafka APIs that change users, ACLs or quotas. Each entry of a request gets
 * its own result, and all valid entries are applied atomically.
 */
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { SECURITY_CHANGES_MAX } from '@relevo/services/security/security-admin';
import type { SecurityStateKey, SecurityAdmin } from '@relevo/services/security/security-admin';
import type { KafkaApiHandlerDeps } from './api-deps.ts';
import { defineKafkaApi } from './api.ts';
import type { KafkaApi } from './api.ts';
import { kafkaResponseErrorOf } from './error-numbers.ts';

type Decide = Parameters<SecurityAdmin['alter']>[2];

interface Outcome<Entry> {
  readonly entry: Entry;
  readonly records: ReturnType<Decide>;
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

export interface SecurityChangeApiDefinition<Request, Response, Entry> extends ApiMessages<
  Request,
  Response
> {
  readonly part: SecurityStateKey;
  readonly entriesOf: (request: Request) => readonly Entry[];
  /** Converts one entry of the request, such as an ACL, to metadata records. If it throws, only that entry fails. */
  readonly recordsOf: (
    entry: Entry,
    state: Parameters<Decide>[0],
    request: Request,
  ) => ReturnType<Decide>;
  /** Returns the principal that a deletion filter, as in DeleteAcls, selects. Null means all principals. */
  readonly principalOf?: (entry: Entry) => string | null;
  readonly responseOf: (outcomes: readonly Outcome<Entry>[]) => Response;
}

export const defineSecurityChangeApi = <Request, Response, Entry>(
  deps: KafkaApiHandlerDeps,
  {
    part,
    entriesOf,
    recordsOf,
    principalOf,
    responseOf,
    ...messages
  }: SecurityChangeApiDefinition<Request, Response, Entry>,
): KafkaApi =>
  defineKafkaApi<Request, Response>(deps, {
    ...messages,
    handle: async (request, { caller }) => {
      const entries = entriesOf(request);
      const outcomes: Outcome<Entry>[] = [];
      const decide: Decide = (state) => {
        checkRequestEntryCount('entries', entries.length, SECURITY_CHANGES_MAX);
        let count = 0;
        for (const entry of entries) {
          try {
            const records = recordsOf(entry, state, request);
            outcomes.push({ entry, records, errorCode: 0, errorMessage: null });
            count += records.length;
          } catch (error) {
            outcomes.push({ entry, records: [], ...kafkaResponseErrorOf(error, deps.logger) });
          }
          checkRequestEntryCount('changes', count, SECURITY_CHANGES_MAX);
        }
        return outcomes.flatMap(({ records }) => records);
      };
      const searched = principalOf === undefined ? [] : entries.map(principalOf);
      await deps.securityAdmin.alter(caller, [part], decide, '', { searched });
      return responseOf(outcomes);
    },
    refuse: (error, request) =>
      responseOf(entriesOf(request).map((entry) => ({ entry, records: [], ...error }))),
  });
