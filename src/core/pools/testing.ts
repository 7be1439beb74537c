/** A pool's offer for tests. */
import type { PoolOffer } from './model/definition.ts';
import type { ProviderContext } from './model/providers.ts';

export const testOffer: PoolOffer = {
  provider: 'command',
  max: 3,
  cpus: 1,
  memory_bytes: 2 ** 31,
  gpus: 0,
  gpu_memory_bytes: null,
  architecture: 'x64',
  tags: [],
  sandbox: true,
  wall_time_ms: null,
  idle_timeout_ms: 300_000,
  join_timeout_ms: 600_000,
};

export const testProvider: ProviderContext = {
  pool: 'p',
  offer: testOffer,
  args: ['provider'],
  program: ['muster'],
  env: {},
  worker_env: {},
  scope: '',
  logDirectory: '',
  muster: [],
};
