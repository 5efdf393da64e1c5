mod cluster;
mod kernel;
mod record;
mod scenarios;
mod search;
