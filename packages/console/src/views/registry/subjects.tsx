import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { CommandSnippet } from '../../components/command.tsx';
import { Page } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { RegisterSchema } from './register.tsx';

/** The subjects are refreshed rarely, because each answer lists all their versions. */
const REFRESH_MS = 10_000;

export function SchemaSubjectsPage(): VNode {
  return (
    <Page title="Schemas" actions={<RegisterSchema />}>
      <WhenLoaded query={useQuery('listSubjects', {}, REFRESH_MS)}>
        {({ subjects }) => <SubjectTable rows={subjects} />}
      </WhenLoaded>
    </Page>
  );
}

export function SubjectTable(props: {
  id?: string;
  rows: HttpRouteOutput<'listSubjects'>['subjects'];
}): VNode {
  return (
    <Table
      {...props}
      label="Subjects"
      empty={
        <EmptyState title="No schemas to show">
          A typed producer registers its schema. You can also run{' '}
          <CommandSnippet>relevo schema register</CommandSnippet>.
        </EmptyState>
      }
      columns={(column) => [
        column.text(
          'Subject',
          (row) => row.subject,
          ({ subject }) => (
            <a class="name" href={consoleUrlPathOf('registry', subject)}>
              {subject}
            </a>
          ),
        ),
        column.text('Format', (row) => row.type),
        column.text('Compatibility', (row) => row.compatibility),
        column.text('Mode', (row) => row.mode),
        column.figure('Latest version', (row) => row.versions.at(-1)?.version),
      ]}
    />
  );
}
