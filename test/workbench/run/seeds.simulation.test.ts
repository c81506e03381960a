import './seeds.heavy.test.ts';
