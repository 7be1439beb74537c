/** The acceptance tests for the loss of machines, at full length and with default settings. */
import {
  describeMachineLossOnEtcd,
  describeMachineLossOnPostgres,
} from '../e2e/support/machine-loss.ts';

const intensity = {
  env: {},
  powerCuts: 20,
  freezeMs: 45_000,
  partitionUntil: 'restarted',
} as const;

describeMachineLossOnEtcd(intensity);
describeMachineLossOnPostgres(intensity);
