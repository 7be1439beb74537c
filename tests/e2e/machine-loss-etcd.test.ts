/** End-to-end tests of power cuts and other failures of controllers that use etcd. */
import { describeMachineLossOnEtcd } from './support/machine-loss.ts';

describeMachineLossOnEtcd({ lease: '5s', powerCuts: 2, freezeMs: 0, partitionUntil: 'stopped' });
