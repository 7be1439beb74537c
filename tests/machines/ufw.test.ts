/** Runs the acceptance scenario on one machine of the matrix. */
import { testMachine } from './support/test-machine.ts';

testMachine('ufw');
