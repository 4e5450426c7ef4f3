create table orders (id uuid primary key, item text not null);
