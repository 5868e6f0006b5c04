/** Beyond the hour: the npm packages, the image, compose and the chart. */
import type { Job } from '../job.ts';
import {
  ALL,
  ENGINE_AND_PORTS,
  IMAGE,
  IN_CONTAINERS,
  TARBALLS,
  containers,
  suite,
  tests,
} from './rows.ts';

const PACKING = ['scripts/{pack,unmocked,bundle.,bundle-options,bundle-outside}', 'package.json'];
const THE_IMAGE = ['deploy/Dockerfile', '.dockerignore', 'scripts/{image,copy-packages}'];
const ADDRESSES = [
  'packages/node/src/lifecycle/{ip-change-handler,inbound-reachability}',
  'packages/{runtime/src/host-addresses,quorum/src/address-book}',
];
const BUNDLERS_ON_GIT = 'bundlers --git --tarballs dist/from-git';

export const DELIVERY: readonly Job[] = [
  // It needs about one core on average. The rest is for starting pods, because a broker without CPU time is fenced.
  suite('kubernetes', [950, 1.5], 'kubernetes', {
    about: [
      'deploy/kubernetes/{relevo/,README.md}',
      'test/kubernetes/',
      'packages/node/src/lifecycle/',
      'packages/server/src/node-health',
      ...THE_IMAGE,
    ],
    needs: [
      ...['namespaces', 'micromamba', 'python', 'engine', 'containerd'],
      ...['history', 'previous-image'],
    ],
    covers: [...IMAGE, 'deploy/kubernetes/relevo', 'test/kubernetes'],
    occupies: ENGINE_AND_PORTS,
    whyLong: 'It starts Kubernetes once for all scenarios, and pods are replaced one at a time.',
  }),
  tests('containers-compose', [690, 1.2], 'containers', {
    about: [...THE_IMAGE, 'docker-compose.yml', 'deploy/compose', 'scripts/compose'],
    needs: [...IN_CONTAINERS, 'micromamba'],
    covers: [...IMAGE, 'deploy', 'docker-compose.yml'],
    occupies: ENGINE_AND_PORTS,
    whyLong: "It builds the manual's images, and its clusters share fixed ports.",
  }),
  containers('upgrade', [120, 1.2], ['rolling-upgrade'], {
    options: '--previous $PREVIOUS_IMAGE',
    about: [...THE_IMAGE, 'test/upgrade/previous-commit'],
    needs: ['history', 'previous-image'],
  }),
  // No running broker may be fenced, but one that stalls for lack of CPU time must be.
  suite('containers-addresses', [150, 'all'], 'addresses', {
    about: [...ADDRESSES, 'docker-compose.yml', 'test/faults/containers/addresses/'],
    needs: IN_CONTAINERS,
    covers: [...IMAGE, 'docker-compose.yml', 'test/faults/containers/addresses'],
    occupies: ENGINE_AND_PORTS,
  }),

  tests('release', [240, 1.2], 'long test/cluster/deploy/release', {
    about: [...PACKING, ...THE_IMAGE, 'scripts/{release,licences}', 'packages/base/src/version'],
    needs: ['engine', 'micromamba'],
    covers: ALL,
    occupies: ENGINE_AND_PORTS,
  }),
  suite('bundlers', [200, 1.2], 'bundlers', {
    about: [
      ...PACKING,
      'packages/runtime/src/{native-library,codec-libraries}',
      'docs/programming/bundling.md',
      'test/cluster/install/bundlers/',
    ],
    covers: ALL,
    occupies: TARBALLS,
  }),
  suite('projects', [200, 1], 'projects', {
    about: [
      ...PACKING,
      'scripts/{licences,notices/}',
      'packages/testing/',
      'packages/runtime/src/{clock,disk.,file-sync,logger}',
      'test/cluster/install/projects/',
    ],
    covers: ALL,
    occupies: TARBALLS,
  }),
  // The bundlers get the package that the first suite has installed from git.
  suite('packages-and-bundlers', [690, 1], `packages && npm run suite -- ${BUNDLERS_ON_GIT}`, {
    about: [...PACKING, 'scripts/bootstrap', 'package-lock.json', 'test/cluster/install/'],
    needs: ['micromamba'],
    covers: ALL,
    occupies: TARBALLS,
    whyLong: 'To install from git, npm installs all tools and builds the workspace.',
  }),
];
