import './etcd.heavy.test.ts';
