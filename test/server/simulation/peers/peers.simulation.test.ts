import './peers.heavy.test.ts';
