import { deadLetterErrorId } from '@relevo/client-core/work/dead-letter';
import type { DEAD_LETTER_ROUTES } from '@relevo/http-api/routes/dead-letters';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';
import { toApiRecord } from '../record-bodies.ts';
import { DEAD_LETTER_CURSOR } from '../tokens.ts';

export const deadLetterHandlers = ({
  deadLetters,
  redrives,
}: HttpApiServerDeps): RouteHandlers<typeof DEAD_LETTER_ROUTES> => ({
  listDeadLetters: (input, { caller }) => deadLetters.summarize(caller, input),
  readDeadLetters: async (input, { caller, reservation }) => {
    const from = input.cursor ? DEAD_LETTER_CURSOR.read(input.cursor) : undefined;
    const { letters, next } = await deadLetters.read(caller, { ...input, from, reservation });
    return {
      letters: letters.map(({ letter, record }) => ({
        ...toApiRecord(record, input),
        origin: letter,
        error: letter.error,
        errorId: deadLetterErrorId(letter),
        attempts: letter.attempts,
      })),
      cursor: next && DEAD_LETTER_CURSOR.write(next),
    };
  },
  redriveDeadLetters: (input, { caller }) => redrives.run(caller, input),
  discardDeadLetters: (input, { caller }) => redrives.run(caller, { ...input, discards: true }),
});
