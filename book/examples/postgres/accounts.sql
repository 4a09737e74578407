create table accounts (name text primary key, balance int not null check (balance >= 0));
insert into accounts values ('customer', 100), ('shop', 0);
