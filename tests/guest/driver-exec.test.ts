/** Runs the conformance suite for sandboxes on cgroup v2. */
import { testConformance } from './support/conformance.ts';

testConformance('driver-exec');
