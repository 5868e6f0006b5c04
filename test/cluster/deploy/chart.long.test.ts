/** The Helm chart, with the real helm and the schemas of Kubernetes. */
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { fromConda, programFromPypi, required } from '../../interop/install.ts';
import { ROOT } from '../../lib/paths.ts';

test('the chart renders valid objects, and refuses wrong values', { timeout: 600_000 }, () => {
  const [HELM] = required('helm', fromConda('kubernetes-helm', 'bin/helm'));
  const validator = programFromPypi('kubernetes-validate', 'kubernetes-validate==1.37.0');
  const [VALIDATE] = required('kubernetes-validate', validator);
  const { status, stdout, stderr } = spawnSync('bash', ['scripts/check-chart.sh'], {
    cwd: ROOT,
    env: { ...process.env, HELM, VALIDATE },
    encoding: 'utf8',
  });
  expect(status, stdout + stderr).toBe(0);
});
