/** Finds out which records PostgreSQL rejects. A PL/pgSQL loop tries them one by one, to save round trips. */
import { errorMessageOf } from '@relevo/base/errors';
import { RefusedError } from '../../errors.ts';
import { ConflictError } from '../../table-sink.ts';
import { bufferOf } from '../../values.ts';
import type { Table } from './catalog.ts';
import { columnArraysOf, inputRowsSql } from './edits.ts';
import type { SqlStatementWithRows } from './edits.ts';
import { sqlStateOf } from './session.ts';
import type { PostgresSession } from './session.ts';

/** SQLSTATEs for a bad value, a broken constraint, a value that is too large, a trigger's exception, and a bad tsvector. */
const RECORD_AT_FAULT = /^(2[123]|5400[01]|P0001|42601)/;
/** SQLSTATEs for foreign keys, unique indexes and exclusion constraints. */
const CONFLICT = /^23(001|503|505|P01)/;

/**
 * PL/pgSQL that runs each row's statements in a subtransaction, and collects the errors. A DO block
 * has no parameters or result, so both are passed through the custom setting `relevo.groups`.
 */
const LOOP = `DO $$
  DECLARE steps jsonb; step jsonb; matches bigint; outcomes json[] := '{}';
  BEGIN
    FOR steps IN SELECT jsonb_array_elements(current_setting('relevo.groups')::jsonb) LOOP
      BEGIN
        FOR step IN SELECT jsonb_array_elements(steps) LOOP
          EXECUTE step->>'sql' USING step->'arrays';
          GET DIAGNOSTICS matches = ROW_COUNT;
          IF matches > 0 AND step ? 'conflict' THEN
            RAISE foreign_key_violation USING MESSAGE = step->>'conflict';
          END IF;
        END LOOP;
        outcomes := array_append(outcomes, NULL);
      EXCEPTION WHEN OTHERS THEN
        IF SQLSTATE !~ '${RECORD_AT_FAULT.source}' THEN RAISE; END IF;
        outcomes := array_append(outcomes, json_build_array(SQLSTATE, SQLERRM));
      END;
    END LOOP;
    PERFORM set_config('relevo.groups', to_json(outcomes)::text, true);
  END $$`;

const refusalOf = (state: string, message: string): RefusedError =>
  CONFLICT.test(state) ? new ConflictError(message) : new RefusedError(message);

/** Turns the server's error into a refusal if the record is at fault. */
export const asRefusalIfBadRecord = (error: unknown): unknown =>
  RECORD_AT_FAULT.test(sqlStateOf(error))
    ? refusalOf(sqlStateOf(error), errorMessageOf(error))
    : error;

/** Runs each list of statements atomically, and returns an error or undefined for each. Requires a transaction. */
export async function trySqlGroupsAtomically(
  session: PostgresSession,
  table: Table,
  groups: readonly (readonly SqlStatementWithRows[])[],
): Promise<(RefusedError | undefined)[]> {
  const stepOf = ({ sql, columns, edits, conflict }: SqlStatementWithRows): object => ({
    sql: `${inputRowsSql(columns, (at) => `ARRAY(SELECT jsonb_array_elements_text($1->${at}))`)} ${sql}`,
    // PostgreSQL rejects JSON with a lone surrogate. A round trip through UTF-8 replaces those.
    arrays: columnArraysOf(table, columns, edits).map((texts) =>
      texts.map((text) => text && bufferOf(text).toString()),
    ),
    conflict,
  });
  const steps = JSON.stringify(groups.map((group) => group.map(stepOf)));
  await session.query(`SELECT set_config('relevo.groups', $1, true) IS NULL`, steps);
  await session.query(LOOP);
  const { outcomes } = await session.one<{ outcomes: ([string, string] | null)[] }>(
    `SELECT current_setting('relevo.groups')::json AS outcomes`,
  );
  return outcomes.map((outcome) => (outcome === null ? undefined : refusalOf(...outcome)));
}
