/** The acceptance tests for the loss of machines, at full length. */
import {
  describeMachineLossOnEtcd,
  describeMachineLossOnPostgres,
} from '../e2e/support/machine-loss.ts';

const intensity = {
  lease: '3s',
  powerCuts: 20,
  freezeMs: 45_000,
  partitionUntil: 'restarted',
} as const;

describeMachineLossOnEtcd(intensity);
describeMachineLossOnPostgres(intensity);
