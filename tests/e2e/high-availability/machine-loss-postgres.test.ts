/** End-to-end tests of power cuts and other failures of controllers that use PostgreSQL. */
import { busyMachineEnv, describeMachineLossOnPostgres } from '../support/machine-loss.ts';

describeMachineLossOnPostgres({ env: busyMachineEnv, powerCuts: 2, freezeMs: 0 });
