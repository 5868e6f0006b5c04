/** Requests to a mirror's source cluster that use Relevo's own extension of the Kafka protocol. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { withRetryAdvice } from '@relevo/domain/transient-errors';
import { MirrorSourceKafkaExtensionApi } from '@relevo/kafka-protocol/mirror-source-api';
import {
  SourceAnswerCodec,
  sourceQuestion,
  SourceQuestionCodec,
} from '@relevo/rpc/gen/cluster/mirror-source';
import type {
  DescribedTopic,
  SourceAnswer,
  SourceQuestion,
} from '@relevo/rpc/gen/cluster/mirror-source';
import { MirrorSourceError, UnsupportedApiError } from '../source/source.ts';
import type { SourceCluster } from '../source/source.ts';

export const NEEDS_RELEVO_SOURCE_MESSAGE =
  'the source must be a Relevo cluster with metadata.version 17 or later';

/** Sends a Relevo-specific request to the source. Returns undefined if the source is Kafka or an older Relevo. */
export async function sendRelevoRequestToMirrorSource(
  source: SourceCluster,
  question: Partial<SourceQuestion>,
  node: number | 'any' = 'any',
): Promise<SourceAnswer | undefined> {
  const request = {
    authBytes: SourceQuestionCodec.encode(sourceQuestion({ takesMasked: true, ...question })),
  };
  try {
    const { errorCode, errorMessage, authBytes } = await source.call(
      node,
      MirrorSourceKafkaExtensionApi,
      () => request,
    );
    if (errorCode === 0) return SourceAnswerCodec.decode(authBytes);
    if (errorCodeFromWireNumber(errorCode) === 'UNSUPPORTED_VERSION') return undefined;
    const text = `the source answers: ${errorMessage}`;
    // A request to unblock writes to the source's topics (a "thaw") must not be retried: a new
    // switchover may have blocked them again meanwhile. So do not mark its error as retriable.
    const isThaw = question.thawAfter !== undefined;
    throw new MirrorSourceError(
      isThaw ? text : withRetryAdvice(errorCodeFromWireNumber(errorCode), text),
    );
  } catch (error) {
    if (error instanceof UnsupportedApiError) return undefined;
    throw error;
  }
}

/** Returns Relevo-specific details of the source's topics. Undefined if the source is Kafka or an older Relevo. */
export async function describeMirrorSourceTopics(
  source: SourceCluster,
  topics: readonly { readonly name: string }[],
): Promise<ReadonlyMap<string, DescribedTopic> | undefined> {
  const answer = await sendRelevoRequestToMirrorSource(source, {
    topics: topics.map(({ name }) => name),
  });
  return answer && new Map(answer.topics.map((one) => [one.name, one]));
}
