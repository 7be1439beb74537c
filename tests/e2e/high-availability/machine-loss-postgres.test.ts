/** End-to-end tests of power cuts and other failures of controllers that use PostgreSQL. */
import { describeMachineLossOnPostgres, shortLeaseEnv } from '../support/machine-loss.ts';

describeMachineLossOnPostgres({ env: shortLeaseEnv, powerCuts: 2, freezeMs: 0 });
