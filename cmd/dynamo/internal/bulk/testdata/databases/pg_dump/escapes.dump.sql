--
-- PostgreSQL database dump
--

\restrict 9x5Pw9puESgNbJXesCNFpObgjai8V5ao1svSc6GxncZHobAYSgGtHOlNHr6SYuB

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
-- Data for Name: escapes; Type: TABLE DATA; Schema: public; Owner: test
--

COPY public.escapes (id, name, price, day, note) FROM stdin;
1	CORP\\bob	\N	2024-01-02	
2	"Heroes"	1.50	\N	a\tb, c|d
3	12"	2.50	2024-01-03	Flat 2\nMain Street\r\nTown
4	 C:\\new\\	3.50	2024-01-04	\N
\.


--
-- PostgreSQL database dump complete
--

\unrestrict 9x5Pw9puESgNbJXesCNFpObgjai8V5ao1svSc6GxncZHobAYSgGtHOlNHr6SYuB

