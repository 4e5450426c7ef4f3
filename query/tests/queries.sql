-- One query per line. test_duckdb.py fills in {where}, {by}, {total} and {n} at random.
select count(*), {total} from orders where {where}
select {by}, count(*), {total} from orders group by 1
select {by} as g, {total} from orders where {where} group by 1 having count(*) > {n}
select _partition, _offset, _timestamp, _key, id, serial, cents, weight, paid, note, tags, address from orders where {where}
select id, _value from orders where {where} order by id desc limit {n} offset 3
select distinct {by}, paid from orders where {where}
select country, status, count(*), sum(cents) from orders where {where} group by rollup (country, status)
select paid, _partition, {total} from orders where {where} group by cube (paid, _partition)
select cents * 2 + 1 as g, paid, count(*) from orders where cents < {n}0 group by grouping sets ((cents * 2 + 1), (paid))
select c.tier, count(*), sum(o.cents) from (select * from orders where {where}) o join latest(customers) c on c._key = o.customer group by 1
select o.id, c.name from (select * from orders where {where}) o left join latest(customers) c on c._key = o.customer and c.tier = 1
select c._key, o.n from latest(customers) c full join (select customer, count(*) n from orders where {where} group by 1) o on o.customer = c._key
select a.id, b.cents - a.cents from (select * from orders where {where}) a join orders b on b.id = a.id + {n}
select _key, name, tier, _offset from latest(customers) where tier <> {n} % 4
select _partition, _offset, _key, name, _value is null from customers where _offset > {n}
select name from latest(customers) where _key in (select customer from orders where {where} and cents > 9900)
select name from latest(customers) c where not exists (select 1 from orders where customer = c._key and cents < {n}0)
select id from orders where cents > (select avg(cents) + 4000 from orders where {where})
select c.name, (select sum(cents * {n}) from orders where customer = c._key) from latest(customers) c
select id, row_number() over (partition by {by} order by id), rank() over (order by cents) from orders where {where}
select id, sum(cents) over (order by id rows between {n} preceding and current row) from orders where {where}
select id, cents - lag(cents) over w, lead(status, 2) over w from orders where {where} window w as (partition by country order by id)
select id, sum(cents + 1) over (partition by {by}), ntile({n}) over (order by id) from orders where {where}
select {by} as g, sum(sum(cents)) over () - sum(cents) from orders group by 1
select id, country from orders where {where} qualify row_number() over (partition by country order by cents desc nulls last, id) <= 3
select distinct on (customer) customer, id from orders where {where} order by customer, id desc
select date_trunc('hour', _timestamp), {total} from orders where {where} group by 1
select min(_timestamp), max(_timestamp) + interval '{n} minutes', min(_offset), max(_offset) from orders where {where}
select customer from orders where {where} except select _key from latest(customers)
select customer from orders where {where} intersect select _key from customers
select status, count(*) from orders where {where} group by 1 union all select 'all', count(*) from orders
with totals as (select customer, sum(cents) total from orders where {where} group by 1) select count(*), max(total) from totals where total > (select avg(total) from totals)
with recursive chain as (select {n}::bigint as k union all select id * 3 from chain join orders on id = k) select k from chain
select tag, count(*) from (select unnest(tags) as tag from orders where {where}) t group by 1
select id, upper(country), length(note), substr(note, 2, {n}), replace(status, 'e', '3'), split_part(note, ' ', 2) from orders where {where}
select id, serial - {n}, serial % 1000, abs(cents - 5000), floor(weight), coalesce(nullif(status, 'new'), country) from orders where {where}
select {by}, sum(serial::numeric(38, 0)) from orders where {where} group by 1
select _value ->> 'status', (_value -> 'address') ->> 'city', _headers ->> 'via', count(*) from orders where {where} group by 1, 2, 3
select country, string_agg(status, ',' order by id), array_agg(id order by id) from orders where id < {n}0 group by 1
select case when cents < {n}00 then 'low' when paid then 'paid' else 'open' end, {total} from orders group by 1
