/** Checks the object store and the restore points. Writes work without them, so problems are only warnings, but for a disputed folder. */
import { backupScheduleText, backupSizesText } from '../backup/backup-view.ts';
import { bytesText, formatCountWithNoun } from '../units.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';

/** A backup is overdue after two backup intervals plus this time, as in the alert RelevoBackupOverdue. */
const POINT_GRACE_MS = 600_000;
const LAG_BYTES_MAX = 2 ** 30;

export function diagnoseArchive({ given }: DoctorClusterFacts): DoctorFinding[] {
  const answers = given.flatMap(({ archive }) => archive ?? []);
  const { status, failure, atMs = 0 } = answers.find((answer) => answer.status) ?? answers[0] ?? {};
  const warn = (found: string, change: string): DoctorFinding =>
    problemFinding('warn', 'archive', 'cluster', { found, change });
  if (failure !== undefined)
    return [warn(failure, 'ask again, with more time: relevo backup status')];
  if (status === undefined || status.store === '') return [];
  const { store, dispute, problems, topics, lastPointMs, pointIntervalMs } = status;
  const summary = `${store}: ${backupScheduleText(status, atMs)}; ${backupSizesText(topics)}`;
  const isOverdue =
    pointIntervalMs > 0 &&
    lastPointMs > 0 &&
    atMs - lastPointMs > 2 * pointIntervalMs + POINT_GRACE_MS;
  const findings = [
    isOverdue
      ? warn(summary, 'a point is overdue; to see why: relevo backup create')
      : okFinding('archive', 'cluster', summary),
    ...problems.map((found) =>
      found === dispute
        ? problemFinding('fail', 'archive', 'cluster', {
            found,
            change: 'to see what it means if this cluster keeps it: relevo backup keep-folder',
          })
        : warn(found, 'remove the cause; the brokers keep trying'),
    ),
  ];
  const lagBytes = topics.reduce((sum, topic) => sum + topic.uploadLagBytes, 0);
  if (lagBytes > LAG_BYTES_MAX) {
    const change =
      'if that does not fall, check the link to the store and remote.log.manager.copy.max.bytes.per.second';
    findings.push(warn(`${bytesText(lagBytes)} wait for upload`, change));
  }
  if (status.awaitsRestore)
    findings.push(
      warn(
        'this cluster waits for its restore, and serves no client',
        'to see what would come back: relevo backup restore latest',
      ),
    );
  const loading = topics.reduce((sum, topic) => sum + topic.restoringPartitions, 0);
  if (loading > 0)
    findings.push(
      warn(
        `still loading ${formatCountWithNoun(loading, 'restored partition')}`,
        'to follow: relevo backup status',
      ),
    );
  return findings;
}
