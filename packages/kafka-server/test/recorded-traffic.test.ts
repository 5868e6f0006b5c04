/**
 * Real clients of Kafka shared the work of a topic, and everything they said was written down. This door and the
 * coordinator must say the same as Kafka did. `test/interop/recordings/main.ts` makes the recordings.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { JoinedMember } from '@relevo/coordination/groups/classic-calls';
import { describe, expect, test } from 'vitest';
import { Coordinator } from '../../coordination/test/coordinator.ts';
import type { Asked } from '../../coordination/test/coordinator.ts';
import { ask, responseOf } from './recorded-calls.ts';
import type { RecordedExchange } from './recorded-calls.ts';

const FOLDER = join(import.meta.dirname, 'recordings');
/** The setting of the recorded broker. */
const INITIAL_DELAY_MS = 1000;
/** The machine had other work, too. */
const TOLERANCE_MS = 1500;
const UUID_LENGTH = 36;

describe.each(readdirSync(FOLDER).map((file) => [file.replace('.jsonl', ''), file]))(
  'members that use %s',
  (_, file) => {
    const exchanges = read(file);

    test('get the answers of Kafka', () => {
      const ids: string[] = [];
      const coordinator = new Coordinator(
        { classicInitialRebalanceDelayMs: INITIAL_DELAY_MS },
        () => ids.shift() ?? `nobody-${'0'.repeat(UUID_LENGTH - 7)}`,
      );
      coordinator.topics.set('orders', 6);
      const asked = exchanges.map((exchange): Asked => {
        coordinator.advance(exchange.askedMs - coordinator.nowMs);
        if (exchange.api === 'JoinGroup' && exchange.request.memberId === '') {
          ids.splice(0, ids.length, idIn(exchange).slice(-UUID_LENGTH));
        }
        return ask(exchange, coordinator);
      });
      coordinator.advance(TOLERANCE_MS);

      exchanges.forEach((exchange, index) => {
        const { answeredMs, response } = exchange;
        if (answeredMs === undefined || response === undefined) return;
        const { outcome, atMs } = asked[index] ?? {};
        const what = `${file}:${index + 1}`;
        expect(outcome, `${what} has no answer`).toBeDefined();
        if (outcome === undefined) return;
        const ours = inOrder(responseOf(exchange, outcome, coordinator));
        expect({ what, ...ours }).toEqual({ what, ...inOrder(response) });
        expect(Math.abs((atMs ?? 0) - answeredMs), `${what}: time`).toBeLessThan(TOLERANCE_MS);
      });
    });

    test('did what the recording is for', () => {
      const generations = new Set(exchanges.map(({ response }) => response?.['generationId']));
      expect(generations.size).toBeGreaterThan(2);
    });
  },
);

/** The broker had not yet loaded the group. */
const NOT_READY = new Set<unknown>(
  (['COORDINATOR_LOAD_IN_PROGRESS', 'COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR'] as const).map(
    (code) => ERROR_CODE_TABLE[code].number,
  ),
);

const read = (file: string): RecordedExchange[] =>
  readFileSync(join(FOLDER, file), 'utf8')
    .trimEnd()
    .split('\n')
    .map(
      (line) =>
        JSON.parse(line, (key, value: unknown) =>
          (key === 'metadata' || key === 'assignment') && typeof value === 'string'
            ? new Uint8Array(Buffer.from(value, 'base64'))
            : value,
        ) as RecordedExchange,
    )
    .filter(({ response }) => !NOT_READY.has(response?.['errorCode']));

/** Kafka lists members in any order. */
function inOrder(response: unknown): Readonly<Record<string, unknown>> {
  const { members, ...rest } = response as { readonly members?: readonly JoinedMember[] };
  const sorted = members?.toSorted((a, b) => (a.memberId < b.memberId ? -1 : 1));
  return { ...rest, members: sorted };
}

function idIn({ response }: RecordedExchange): string {
  const memberId = response?.['memberId'];
  return typeof memberId === 'string' ? memberId : '';
}
