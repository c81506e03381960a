import './transcripts.slow.test.ts';
