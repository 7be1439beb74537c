/** End-to-end tests of power cuts and other failures of controllers that use etcd. */
import { describeMachineLossOnEtcd, shortLeaseEnv } from '../support/machine-loss.ts';

describeMachineLossOnEtcd({
  env: { ...shortLeaseEnv, MUSTER_MEMORY_LEND: '64m' },
  powerCuts: 2,
  freezeMs: 0,
  partitionUntil: 'stopped',
});
