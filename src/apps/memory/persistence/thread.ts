/** Entry point of the worker thread that stores persistent regions. */
import { workerData } from 'node:worker_threads';
import { serveThread } from '../../../platform/store/sqlite/serve-thread.ts';
import { openRegions, type RegionsFile } from './engine.ts';

// `RegionStore` starts this thread and passes a `RegionsFile`.
const file = workerData as RegionsFile;
serveThread(file.path, () => openRegions(file));
