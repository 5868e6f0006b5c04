import type { Right } from '@relevo/base/rights';
import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { describeRight, groupRight, topicRight, useHasRight } from '../../api/rights.ts';
import { DialogButton, Dialog, PreviewDialog } from '../../components/dialog.tsx';
import { Field, optionalNumber } from '../../components/fields.tsx';
import { EmptyState, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { plural, sum } from '../../lib/format.ts';

type Outcome = HttpRouteOutput<'redriveDeadLetters'>;

interface Chosen {
  readonly selection: HttpRouteInput<'redriveDeadLetters'>;
  readonly what: string;
}

interface ActionsProps extends Chosen {
  /** The group id, and also transactional id, on which the user needs ACLs to retry these dead letters. */
  readonly redriveId: string;
  readonly origins: readonly string[];
  readonly suffix?: string;
}

const VERBS = {
  Retry: {
    route: 'redriveDeadLetters',
    past: 'Retried',
    effect:
      'A retry writes a new record to the original partition. Other readers of that topic see it too.',
  },
  Discard: {
    route: 'discardDeadLetters',
    past: 'Discarded',
    effect:
      'Lists and redrives leave out what is discarded. The dead-letter topic keeps its records until retention deletes them.',
  },
} as const;

export function DeadLetterActions({
  redriveId,
  origins,
  suffix = '',
  ...chosen
}: ActionsProps): VNode {
  const read = groupRight('read', redriveId);
  const write: Right = { action: 'write', type: 'transactionalId', name: redriveId };
  const obstacle =
    [useHasRight(read).data, useHasRight(write).data].includes(false) &&
    `You need ${describeRight(read)} and ${describeRight(write)}.`;
  return (
    <>
      <DialogButton
        label={`Retry${suffix}`}
        rights={origins.map((origin) => topicRight('write', origin))}
        obstacle={obstacle}
      >
        <Confirmation verb="Retry" {...withTargets(chosen, origins)} />
      </DialogButton>
      <DialogButton label={`Discard${suffix}`} kind="danger" rights={[read]} obstacle={obstacle}>
        <Confirmation verb="Discard" {...chosen} />
      </DialogButton>
    </>
  );
}

/** If the chosen dead letters belong to no group, restricts their retry to the source topics `origins`. */
const withTargets = ({ selection, what }: Chosen, origins: readonly string[]): Chosen =>
  selection.group === ''
    ? { selection: { ...selection, to: [...origins] }, what: `${what} (to ${origins.join(', ')})` }
    : { selection, what };

const withheldText = (withheld: Outcome['withheld']): string =>
  withheld
    ? ` Those for ${withheld.map((row) => row.topic).join(', ')} keep waiting, because the group does not read there.`
    : '';

function Confirmation({ verb, selection, what }: Chosen & { verb: keyof typeof VERBS }): VNode {
  const { route, past, effect } = VERBS[verb];
  const done = ({ topics, withheld, isComplete }: Outcome): string =>
    `${past} ${plural(
      sum(topics, (row) => row.count),
      'dead letter',
    )}.${isComplete ? '' : ' There may be more.'}${withheldText(withheld)}`;
  const text = (
    <>
      <p class="name">{what}</p>
      <p>{effect}</p>
    </>
  );
  if (selection.letters !== undefined)
    return (
      <Dialog
        title={`${verb} a dead letter`}
        verb={verb}
        run={async () => done(await callApi(route, { ...selection, execute: true }))}
      >
        {text}
      </Dialog>
    );
  return (
    <PreviewDialog<Outcome>
      title={`${verb} dead letters`}
      verb={verb}
      preview={(fields) => callApi(route, { ...selection, limit: optionalNumber(fields('limit')) })}
      show={({ topics, withheld, isComplete }) => (
        <>
          <Table
            id="preview"
            label="Preview"
            rows={topics}
            empty={<EmptyState title="None were found" />}
            columns={(column) => [
              column.text('Original topic', (row) => row.topic),
              column.figure('Dead letters', (row) => row.count),
            ]}
          />
          {withheld && <Notice tone="info">{withheldText(withheld)}</Notice>}
          {!isComplete && <Notice tone="info">There may be more than these.</Notice>}
        </>
      )}
      execute={async ({ ends, isComplete }, fields) => {
        const limit = optionalNumber(fields('limit'));
        const outcome = await callApi(route, {
          ...selection,
          limit,
          ends: ends?.slice(),
          execute: true,
        });
        return done({ ...outcome, isComplete: isComplete && outcome.isComplete });
      }}
    >
      {text}
      <Field label="At most" name="limit" type="number" min={1} placeholder="All" />
    </PreviewDialog>
  );
}
