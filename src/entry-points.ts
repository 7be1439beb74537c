/**
 * Loads the module of each subprocess. The bundler follows only literal paths, so `npm run docs` generates
 * this file from src/lib/subprocess-table.ts.
 */
export const entryPoints = {
  __daemon: () => import('./daemon/process.ts'),
  __privileged: () => import('./privileged/main.ts'),
  __gateway: () => import('./apps/gateway/main.ts'),
  __memory: () => import('./interfaces/memory-server/main.ts'),
  __files: () => import('./core/task-files/confined/main.ts'),
  __snapshot: () => import('./core/task-files/confined/snapshot-main.ts'),
  __output: () => import('./execution/exec-driver/output/confined-copier.ts'),
  __registry: () => import('./execution/images/registry-helper.ts'),
  __image: () => import('./execution/images/confined/helper.ts'),
  __mounts: () => import('./execution/runtimes/runc/mount-helper.ts'),
  __share: () => import('./execution/mounts/nfs/main.ts'),
  __terminal: () => import('./execution/pty/helper.ts'),
  __accounts: () => import('./cluster/accounts/pam/helper.ts'),
  __upgrade: () => import('./daemon/upgrade/main.ts'),
  __preflight: () => import('./daemon/upgrade/preflight.ts'),
  __program: () => import('./cluster/install/build-executable.ts'),
  __scan: () => import('./daemon/scan/main.ts'),
  __certificates: () => import('./cluster/membership/pki/x509/helper.ts'),
  __store: () => import('./core/high-availability/store-migration/main.ts'),
  __backup: () => import('./core/high-availability/backups/main.ts'),
  __command: () => import('./cli/remote-main.ts'),
  __runner: () => import('./execution/runtimes/portable/runner.ts'),
  __sockets: () => import('./execution/network/projects/socket-helper.ts'),
  __connect: () => import('./execution/network/connect-inside.ts'),
  __confine: () => import('./execution/runtimes/host/confined-main.ts'),
  __gpu: () => import('./execution/gpu/self-test.ts'),
  __slurm: () => import('./cli/slurm/program.ts'),
  __mpi: () => import('./cli/steps/mpi.ts'),
};
