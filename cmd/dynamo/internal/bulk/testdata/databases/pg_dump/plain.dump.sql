--
-- PostgreSQL database dump
--

\restrict DnxA6EJtfJYcpYhiYjDpwX0VVyri5M0xQcPbii5eavpKimxv9Xe1xZlBu9cVgAX

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Data for Name: plain; Type: TABLE DATA; Schema: public; Owner: test
--

COPY public.plain (id, name, price, day, note) FROM stdin;
1	Ann Lee	9.50	2024-01-02	Köln
2	O'Neil	-3.25	1999-12-31	a, b
\.


--
-- PostgreSQL database dump complete
--

\unrestrict DnxA6EJtfJYcpYhiYjDpwX0VVyri5M0xQcPbii5eavpKimxv9Xe1xZlBu9cVgAX

