--
-- PostgreSQL database dump
--

\restrict example

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Data for Name: albums; Type: TABLE DATA; Schema: public; Owner: postgres
--

COPY public.albums (id, title, price, live, note) FROM stdin;
1	"Heroes"	9.90	t	\N
2	"Best of	12	f	two\nlines\tand a tab
3	Zoë's, Low	\N	\N	C:\\new
4	Single 12"	0.5	t	
5	\\N	-1	f	'=1
\.


--
-- PostgreSQL database dump complete
--

\unrestrict example

