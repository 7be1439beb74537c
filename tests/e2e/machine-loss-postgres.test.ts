/** End-to-end tests of power cuts and other failures of controllers that use PostgreSQL. */
import { describeMachineLossOnPostgres } from './support/machine-loss.ts';

describeMachineLossOnPostgres({ lease: '5s', powerCuts: 2, freezeMs: 0 });
