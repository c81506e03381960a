import './restart.slow.test.ts';
