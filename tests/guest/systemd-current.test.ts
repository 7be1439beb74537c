/** Runs a node under systemd 262 or newer. */
import { testSystemd } from './scenario.ts';

testSystemd('forky');
