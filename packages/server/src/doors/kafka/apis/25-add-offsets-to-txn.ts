/** AddOffsetsToTxn: a producer with transaction.version 1 names a group before it commits offsets for it. */
import { GROUPS_TOPIC } from '@relevo/base/groups-topic';
import type { Logger } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { AddOffsetsToTxnRequestCodec } from '@relevo/kafka/gen/add-offsets-to-txn-request';
import {
  AddOffsetsToTxnResponseCodec,
  addOffsetsToTxnResponse,
} from '@relevo/kafka/gen/add-offsets-to-txn-response';
import type { GroupHost } from '../../../coordinators/group-host.ts';
import type { Transactions } from '../../../transactions/transactions.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import type { StalledProducers } from '../stalled-producers.ts';
import { idOfTopic } from '../topic-names.ts';
import { coordinatorError, reachOf } from '../transaction-api.ts';

const KNOWN_FROM = { fenced: 2, abortable: 4 };

export interface AddOffsetsToTxnDeps {
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly groups: Pick<GroupHost, 'locate'>;
  readonly transactions: Pick<Transactions, 'addPartitions'>;
  readonly stalledProducers: StalledProducers;
}

export const addOffsetsToTxn = (deps: AddOffsetsToTxnDeps): KafkaApi =>
  api(deps, {
    key: 25,
    request: AddOffsetsToTxnRequestCodec,
    response: AddOffsetsToTxnResponseCodec,
    handle: async ({ groupId, ...claim }, call) => {
      const { partition } = await deps.groups.locate(groupId);
      const partitions = [{ topicId: idOfTopic(deps.image(), GROUPS_TOPIC), partition }];
      await deps.transactions.addPartitions(
        { ...claim, partitions, verifyOnly: false, version: 1 },
        reachOf(call),
      );
      deps.stalledProducers.watch(call);
      return addOffsetsToTxnResponse({});
    },
    refuse: (error, _, { version }) =>
      addOffsetsToTxnResponse({ errorCode: coordinatorError(error, version, KNOWN_FROM) }),
  });
